/** The kind of an error. */
export type ErrorCode =
  /** An address or an option is invalid. */
  | 'INVALID'
  /** No server can be reached. */
  | 'UNREACHABLE'
  /** The connection ended. */
  | 'LOST'
  /** Messages may be missing, or the server lacks some that another server may have. */
  | 'GAP'
  /** The client lagged too far behind (option lagMsMax). */
  | 'LAG'
  /** The connection ended before the reply. The server may have executed the command. */
  | 'UNANSWERED'
  /** The command was not sent, because no server was available in time. */
  | 'EXPIRED'
  /** The command was not sent, because the queue is full. */
  | 'QUEUE_FULL'
  /** The reply is an error. */
  | 'REPLY'
  /** The server violated RESP3 or exceeded a limit. */
  | 'PROTOCOL'
  /** The client was closed. */
  | 'CLOSED';

/** An error of this client. `code` is its kind; `message` says what failed and what to do. */
export class CarillonError extends Error {
  readonly code: ErrorCode;

  constructor(code: ErrorCode, message: string) {
    super(message);
    this.name = 'CarillonError';
    this.code = code;
  }
}

/** Returns the promise. If the application does not handle its rejection, the process continues. */
export function handled<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => {});
  return promise;
}

/** The message of any thrown value. An AggregateError of Node.js can have an empty message, so those of its errors are used. */
export function textOf(error: unknown): string {
  if (error instanceof AggregateError && error.errors.length > 0) return error.errors.map(textOf).join('; ');
  return error instanceof Error ? error.message : String(error);
}
