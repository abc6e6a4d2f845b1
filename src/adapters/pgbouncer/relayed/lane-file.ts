import type { RelayLane } from '../../../domain/relay/lanes.js';
import type { RouteView } from '../../../domain/routing/route-view.js';
import { untilChanged } from '../../../util/tasks/remembered.js';
import type { BouncerAbilities } from '../abilities.js';
import { laneText, type LaneSituation, type LaneText } from './lane-text.js';

/** What an endpoint knows about its own lines. */
export type LaneLines = Pick<LaneSituation, 'hosts' | 'mostClients' | 'refusal' | 'replaced'>;

/** Keeps the file of one PgBouncer in line with its lane of the relay, and with what that PgBouncer has read at its start. */
export class LaneFile {
  readonly lane: RelayLane;
  /** What was last written. */
  written: LaneText | undefined;
  /** PgBouncer's track_extra_parameters. Undefined if it does not answer, and so will start with the file's. */
  running: string | undefined;
  /** Asks PgBouncer for `running`. */
  look: (signal: AbortSignal) => Promise<unknown> = () => Promise.resolve();
  readonly #abilities: Pick<BouncerAbilities, 'isRecent'>;
  readonly #textOf = untilChanged(laneText);

  constructor(lane: RelayLane, abilities: Pick<BouncerAbilities, 'isRecent'>) {
    this.lane = lane;
    this.#abilities = abilities;
  }

  /** @param direct the file without the relay */
  render(direct: string, view: RouteView, lines: LaneLines): LaneText {
    const { socket, isUsable } = this.lane;
    const [{ isRecent }, { running }] = [this.#abilities, this];
    return this.#textOf(direct, { ...lines, source: view.detour?.to, socket, isUsable, isRecent, running });
  }

  /** Like `render`, for a text that is then written. */
  async plan(direct: string, view: RouteView, lines: LaneLines, signal: AbortSignal): Promise<string> {
    if (this.written === undefined) await this.look(signal).catch(() => undefined);
    const { needsRelay, route } = this.render(direct, view, lines);
    if (needsRelay) await this.lane.plan(route, signal);
    this.written = this.render(direct, view, lines);
    return this.written.text;
  }
}
