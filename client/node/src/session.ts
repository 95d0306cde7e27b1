// How the cluster knows a client: the numbers with which a repeated command runs once, and a repeated message arrives once
// (docs/RESUME.md of Carillon).

import { randomBytes } from 'node:crypto';
import type { Connection } from './connection.js';
import { CarillonError } from './error.js';
import { type Reply, type Word, bytesOf } from './resp.js';
import { Scripts } from './scripts.js';

/** A node's reply to a repeated command whose first reply the cluster does not have. */
export const UNKNOWN_OUTCOME = 'ERR the node failed before it replied; the command may or may not have run';

/** A command, or a transaction. It gets its numbers when it is first sent. */
export interface Numbered {
  /** How many commands it has, and how many of them publish. */
  replies: number;
  publishes: number;
  /** The number of its first command, and of its first message. */
  number: number;
  publication: number | undefined;
  /** The cluster's period; 0 if the cluster keeps no record of it. */
  period: number;
}

const randomNumber = (): string => String(randomBytes(8).readBigUInt64BE() >> 1n || 1n);
const ignore = (): void => {};

export class Session {
  readonly scripts = new Scripts();

  /** No other client may know these two. */
  readonly #publisher = randomNumber();
  readonly #secret = randomNumber();
  #generation = 0;
  #nextNumber = 1;
  #nextPublication = 1;
  /** Commands before this number are never sent again. */
  #confirmed = 1;
  /** The arguments of the last CARILLON CONFIRM on this connection. */
  #told = { confirmed: 0, period: 0 };
  /** The number that the server gives to the next message; `undefined` before it is set, `null` if it gives none. */
  #serverPublication: number | null | undefined;
  /** The origin and the number of its last message, if that has its reply although a node lacks it. */
  #lacked: Word[] = [];
  #waitsForLacked = false;

  /** Introduces the client to a server. `first` is its oldest command without a reply. */
  begin(connection: Connection, first: Numbered | undefined, repeatsMessages: boolean): void {
    this.#generation += 1;
    this.#serverPublication = repeatsMessages ? undefined : null;
    if (connection.hasSession) {
      this.#confirmed = connection.nextNumber = first?.period && connection.period ? first.number : this.#nextNumber;
      this.#told = { confirmed: 0, period: 0 };
      this.#setPublication(connection, first?.publication ?? this.#nextPublication);
      const numbers = [this.#generation, this.#confirmed, this.#nextNumber].map(String);
      sendRequired(connection, ['CARILLON', 'SESSION', this.#secret, ...numbers, ...(this.#generation > 1 ? ['MOVED'] : [])]);
    }
    const load = connection.hasSession ? ['CARILLON', 'SCRIPT'] : ['SCRIPT', 'LOAD'];
    if (this.#generation > 1) for (const text of this.scripts.texts) connection.send([...load, text], ignore);
  }

  /** Lets the next commands wait until the client's last message is at every node. */
  keepOrder(connection: Connection): void {
    if (!connection.hasSession || this.#lacked.length === 0) return;
    this.#waitsForLacked = true;
    connection.send(['CARILLON', 'AFTER', ...this.#lacked], () => (this.#waitsForLacked = false));
  }

  /** Processes a push of the node. */
  notice(type: string, items: Reply[]): void {
    if (type === 'carillon-script') this.scripts.note(bytesOf(items[1]));
    else if (type === 'carillon-alive' && !this.#waitsForLacked) this.#lacked = items.slice(1, 3).map(String);
  }

  /** Gives a command the next numbers. Its messages keep those that they have. */
  number(command: Numbered, period: number): void {
    command.period = period;
    command.number = this.#nextNumber;
    this.#nextNumber += command.replies;
    if (command.publication !== undefined) return;
    command.publication = this.#nextPublication;
    this.#nextPublication += command.publishes;
  }

  /** Tells the server the numbers of the command that follows, unless it arrives at them by counting. */
  announce(connection: Connection, { number, period, publication, publishes }: Numbered, usesKeys: boolean): void {
    if (publishes > 0 && this.#serverPublication !== null) {
      if (publication !== this.#serverPublication) this.#setPublication(connection, publication!);
      this.#serverPublication = publication! + publishes;
    }
    if (!connection.hasSession) return;
    const confirmed = Math.min(this.#confirmed, number);
    if (number === connection.nextNumber && (!usesKeys || (confirmed === this.#told.confirmed && period === this.#told.period))) return;
    connection.tell(['CARILLON', 'CONFIRM', String(confirmed), String(period), String(number)]);
    connection.nextNumber = number;
    this.#told = { confirmed, period };
  }

  /** The next transaction relies on WATCH at another node. It gets its first reply if it has run, and is aborted otherwise. */
  loseWatch(connection: Connection): void {
    sendRequired(connection, ['CARILLON', 'RELAY', this.#publisher, String(this.#serverPublication), 'WATCHED']);
  }

  answered({ number, replies }: Numbered): void {
    this.#confirmed = number + replies;
  }

  #setPublication(connection: Connection, number: number): void {
    this.#serverPublication = number;
    const words = [this.#publisher, String(number)];
    if (connection.hasSession) return sendRequired(connection, ['CARILLON', 'RELAY', ...words]);
    connection.send(['CARILLON', 'PUBLISHER', ...words], (reply) => {
      // A plain Redis, or a user without permission for this command.
      if (reply instanceof CarillonError && reply.code === 'REPLY') this.#serverPublication = null;
    });
  }
}

/** Sends a command without which the client and the node would count differently. */
function sendRequired(connection: Connection, words: string[]): void {
  connection.send(words, (reply) => {
    if (reply instanceof Error) connection.close(new CarillonError('PROTOCOL', `the node rejects CARILLON ${words[1]}: ${reply.message}`));
  });
}
