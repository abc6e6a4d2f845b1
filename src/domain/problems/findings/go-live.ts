import { findings } from '../catalogue.js';

const STEPS = {
  switchover: "under your application's load, run pgcm failover",
  failover: "switch the primary's host off once",
  verification: 'run pgcm backup verify',
  alerts: 'run pgcm notify setup URL, unless your monitoring alerts you',
} as const;

export type GoLiveStep = keyof typeof STEPS;

export const goLive = findings({
  'go-live': {
    'steps-before-going-live': ({ open }: { open: readonly GoLiveStep[] }) => [
      `before you go live, ${open.map((step) => STEPS[step]).join('; ')}`,
    ],
  },
});
