import { BackgroundTask } from '../act/background-task.js';
import { Handover } from '../act/handover.js';
import { Orders } from '../act/orders.js';
import { ReaderDrain } from '../act/reader-drain.js';
import { Upgrading } from '../act/upgrading.js';
import { Chronicle } from '../duties/chronicle.js';
import { SettingsKeeper } from '../duties/settings-keeper.js';
import { LayoutWatch } from '../observe/layout-watch.js';
import type { Common } from './common.js';
import type { Service } from '../../util/tasks/service-group.js';
import { untilAborted } from '../../util/time/deadline.js';
import { mayStayDown } from '../decide/staying-down.js';
import { Latest } from '../../util/tasks/latest.js';

/** The parts that carry out what the control loop decides. */
export interface Acting {
  readonly handover: Handover;
  readonly readers: ReaderDrain;
  readonly settings: SettingsKeeper;
  readonly upgrading: Upgrading;
  readonly orders: Orders | undefined;
  readonly chronicle: Chronicle | undefined;
  readonly layout: LayoutWatch | undefined;
  readonly services: readonly (Service | undefined)[];
}

export function actingParts({ options, member, shared, news, log, isNative }: Common): Acting {
  const { server, coordination, record, operations } = options;
  const upgrading = new Upgrading({ ...options.upgrades, member, shared, coordination, record });
  const task = new BackgroundTask({ backups: options.backups.local, upgrading, onJob: news.job.tell });
  const layout = isNative ? new LayoutWatch(options.disks, news.limits.tell) : undefined;
  const orders = isNative
    ? new Orders({
        ...operations,
        task,
        server,
        layout,
        member,
        shared,
        log,
        onAnswer: news.decisionDue.tell,
      })
    : undefined;
  const chronicle = isNative ? new Chronicle(operations.journal, log, options.unlogged) : undefined;
  const changes = new Latest(undefined);
  const handover = new Handover({
    member,
    shared,
    log,
    coordination,
    postgres: server.oldPrimary,
    giveWay(signal) {
      const streamed = (shared.coordination?.reports ?? []).flatMap(({ name, streams }) =>
        streams ? name : [],
      );
      return shared.waitingClients.giveWay(signal, {
        inputs: [changes],
        isUrgent: () => !mayStayDown(member, shared, shared.syncPolicy.strict ?? options.strict, streamed),
      });
    },
    onDue: news.decisionDue.tell,
  });
  const readers = new ReaderDrain({
    ...options.readers,
    member,
    shared,
    log,
    onChange: news.reportAndDecide,
  });
  const settings = new SettingsKeeper({ shared, server, log, onChange: news.changed.tell });
  news.changed.add(() => {
    changes.set(undefined);
    readers.wake();
    orders?.wake();
  });
  const longOrders: Service = {
    name: 'carrying out long orders',
    run: (signal) => untilAborted(signal).then(() => task.keepOnly(undefined)),
  };
  return {
    handover,
    readers,
    settings,
    upgrading,
    orders,
    chronicle,
    layout,
    services: [readers, longOrders, chronicle],
  };
}
