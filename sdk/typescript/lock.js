// Locks and elections. Callers of one name form a line inside the process; its first one has the client's place in the line of the cluster.
import { LockHeld, LockLost } from './errors.js';
import { randomId } from './http.js';
import { after, milliseconds, pause, until } from './time.js';

/** @import { Held, LockOptions } from './index.js' */
/** @import { Claim, Sessions } from './session.js' */
/** @typedef {{ kind: 'locks' | 'elections', name: string, body: object, stop: AbortController }} Caller `stop` aborts when it waits no more */

/** How long `release` waits for its answer, in milliseconds. After that, the request is repeated in the background. */
const RELEASE_WAIT = 1000;
const OVER = new Error('the wait is over');

/** @param {Sessions} sessions */
export function locksOf(sessions) {
  const { http } = sessions;
  /** The callers of each name, with what lets them go on. @type {Map<string, Map<Caller, (value?: any) => void>>} */
  const lines = new Map();

  /** Takes a lock or leads an election. @param {Caller['kind']} kind @param {string} name @param {LockOptions} options @param {string} [value] */
  async function take(kind, name, { wait, signal, meta }, value) {
    signal?.throwIfAborted();
    const patience = wait === undefined ? Infinity : milliseconds(wait);
    const stop = new AbortController();
    const timer = after(patience, () => stop.abort(OVER));
    const body = kind === 'locks' ? { hold: randomId(), keep_position: patience > 0, meta } : { value };
    const held = queue({ kind, name, body, stop });
    try {
      return await until(signal, held);
    } catch (error) {
      stop.abort(error);
      // The lock may be granted in this moment.
      held.then(held => held.release()).catch(() => {});
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  /** Waits for the earlier callers in this process, and then for those of other clients. @param {Caller} caller @returns {Promise<Held>} */
  async function queue(caller) {
    const { kind, name, stop } = caller;
    const key = `${kind}/${name}`;
    const line = lines.get(key) ?? new Map();
    const next = () => (line.size ? line.values().next().value() : lines.delete(key));
    const leave = () => {
      line.delete(caller);
      next();
      sessions.leave(stop);
    };
    const turn = new Promise(resolve => lines.set(key, line.set(caller, resolve)));
    next();
    sessions.enter(stop);
    try {
      await until(stop.signal, turn);
      for (;;) {
        const held = await claim(caller, key, leave);
        if (held) return held;
      }
    } catch (error) {
      leave();
      if (error !== OVER) throw error;
      const { holder, leader } = (await http.send('GET', http.path(kind, name))).body;
      throw new LockHeld(409, { status: 409, code: 'lock-held', detail: `${name} was not free in time`, holder: holder ?? leader });
    }
  }

  /**
   * Claims the lock for a session. Resolves to nothing if that has to begin again.
   * @param {Caller} caller @param {string} key @param {() => void} leave
   */
  async function claim({ kind, name, body, stop }, key, leave) {
    const lost = new AbortController();
    let [token, lostUpTo] = [0, 0];
    let askAgain = (/** @type {any} */ _) => {};
    /** @type {Claim['lose']} */
    const lose = (upTo, why) => {
      lostUpTo = Math.max(lostUpTo, upTo);
      if (token && token <= lostUpTo) lost.abort(new LockLost(`${name} is lost: ${why}`));
      askAgain(undefined);
    };
    const session = await sessions.open({ key, lose });
    const place = session.place(http.path(kind, name));
    try {
      await session.strays; // This request would find such a claim, and lose it a moment later.
      if (stop.signal.aborted && stop.signal.reason !== OVER) throw stop.signal.reason;
      while (!token) {
        lostUpTo = 0; // The next answer is newer than all events until now.
        const news = new Promise(resolve => (askAgain = resolve));
        const { body: answer } = await http.send('PUT', place, { body, signal: session.signal });
        if (answer.token > lostUpTo) token = answer.token;
        else await until(stop.signal, news);
      }
      session.check();
    } catch (error) {
      const { code } = /** @type {any} */ (error);
      if (code === 'session-not-found') session.end('its time has run out');
      // From now on, the session removes what a member grants.
      session.claims.delete(key);
      if (code !== 'lock-held') await session.remove('hold' in body ? `${place}?hold=${body.hold}` : place);
      if (error instanceof LockLost || code === 'session-not-found' || code === 'claim-lost') return undefined;
      throw error;
    }
    /** @type {Promise<void> | undefined} */
    let released;
    const end = () => {
      session.claims.delete(key);
      leave();
    };
    lost.signal.addEventListener('abort', () => released || end());
    const check = () => {
      if (released) throw new LockLost(`${name} was released`);
      session.check();
      lost.signal.throwIfAborted();
    };
    const giveBack = async () => {
      check();
      await Promise.race([session.remove(place, { 'If-Match': `"${token}"` }).then(end), pause(RELEASE_WAIT)]);
    };
    const release = () => (released ??= giveBack());
    return { name, token, signal: lost.signal, check, release, [Symbol.asyncDispose]: release };
  }

  return take;
}
