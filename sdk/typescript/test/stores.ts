// Compiled against the installed package and the frameworks' declarations.
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import type { Trivet } from 'trivet-client';
import { RateLimitStore, SessionStore } from 'trivet-client/express';

export function middleware(trivet: Trivet): unknown[] {
  new SessionStore(trivet, { ttl: '1h' });
  // @ts-expect-error A limiter needs a prefix.
  new RateLimitStore(trivet);
  return [
    session({ secret: 'secret', store: new SessionStore(trivet, { owner: (data) => data.user }) }),
    session({
      secret: 'secret',
      store: new SessionStore<{ user?: { id: number } }>(trivet, { owner: (data) => data.user?.id }),
    }),
    session({ secret: 'secret', store: new SessionStore(trivet, { owner: (data) => data.passport?.user }) }),
    rateLimit({ store: new RateLimitStore(trivet, { prefix: 'rate/login/' }) }),
  ];
}

export class CallbackStore extends SessionStore {
  override get<D>(id: string, callback: (error: unknown, data?: D) => void): void {
    super.get(id, callback);
  }
  override set(id: string, data: session.SessionData, callback?: (error?: unknown) => void): void {
    super.set(id, data, callback);
  }
  override touch(id: string, data: session.SessionData, callback?: () => void): void {
    super.touch(id, data, callback);
  }
  override destroy(id: string, callback?: (error?: unknown) => void): void {
    return super.destroy(id, callback);
  }
  all(callback: (error: unknown, sessions?: session.SessionData[]) => void): void {
    callback(null, []);
  }
  length(callback: (error: unknown, length: number) => void): void {
    callback(null, 0);
  }
  clear(callback?: (error?: unknown) => void): void {
    callback?.();
  }
}

export async function users(store: SessionStore<{ user: string }>): Promise<(string | undefined)[]> {
  await store.set('id', { cookie: {}, user: 'ann' });
  const all: { id: string; user: string }[] = await store.all();
  return [(await store.get('id'))?.user, ...all.map(({ id, user }) => id + user)];
}
