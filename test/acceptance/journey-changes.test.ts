// An administrator follows the manual through changes of settings, hardware and names, while clients write.
import { Journey } from './journey.js';
import * as corrections from './steps/corrections.js';
import * as everyday from './steps/everyday.js';
import * as hardware from './steps/hardware.js';

const journey = new Journey('changes');

journey.step(
  'how-to: correct the directory and the port of an only host, and add a second',
  corrections.correctOnlyHost,
);
journey.step('how-to: change settings and rules, edit them, and roll back', everyday.changeSettings);
journey.step('how-to: a rolling restart, also for a setting', everyday.restart);
journey.step('how-to: choose the roles that a host serves', everyday.chooseRoles);
journey.step('how-to: run later, watch and cancel', everyday.runLater);
journey.step('how-to: see the clients and the logs', everyday.seeClientsAndLogs);
journey.step('how-to: keep an unlogged table and a slot through a move', everyday.keepUnloggedRows);
journey.step('how-to: give the hosts a third of their memory', hardware.shrinkMemory);

// No host may reboot after these, because its new disk would be gone.
journey.closingStep('how-to: move the data to larger disks, and enlarge these', hardware.enlargeDisks);
journey.closingStep("how-to: replace the disk of the primary's host", hardware.replaceDisk);
journey.closingStep('how-to: correct the name of a host that has joined', corrections.renameMember);
