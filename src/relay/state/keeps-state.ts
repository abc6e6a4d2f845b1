import { CarryObstacle, type ObstacleReason } from '../obstacle.js';
import type { CarriedState } from './read-state.js';

const TIES: readonly ObstacleReason[] = ['listen', 'advisory-lock', 'temporary-object', 'held-cursor'];

/** PgBouncer sets these again in each transaction, or old JDBC drivers set them to no effect. */
const HARMLESS =
  /^(?:application_name|DateStyle|IntervalStyle|TimeZone|standard_conforming_strings|extra_float_digits)$/;

/** Whether a pooled client would have lost something by now. */
export function keepsState(reading: CarriedState | CarryObstacle): boolean {
  if (reading instanceof CarryObstacle) return TIES.includes(reading.reason);
  const { settings, role, authorization, statements } = reading;
  return (
    Object.keys(settings).some((name) => !HARMLESS.test(name)) ||
    Object.values(reading.custom).some((value) => value !== '') ||
    role !== 'none' ||
    authorization !== undefined ||
    statements.some(({ isFromSql }) => isFromSql)
  );
}
