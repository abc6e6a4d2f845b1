// Two members and a witness on a company's hosts: a data volume, another port, names in DNS, and the company's CA.
import * as company from './steps/company.js';
import { Journey } from './journey.js';

const journey = new Journey('company', company.install);

journey.step("a client that trusts only the company's CA sees no switchover and no renewal", company.renew);
journey.step('after a power loss, a member waits for its volume', company.losePower);
journey.step('a restore from the kit takes corrected flags', company.restore);
// This comes last, because the pgBackRest of these hosts is too old for the new version.
journey.step('a major upgrade keeps the data on its volume', company.upgrade);
