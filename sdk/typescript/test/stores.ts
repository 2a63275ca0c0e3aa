// Compiled against the installed package and the frameworks' declarations.
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import type { Trivet } from 'trivet-client';
import { RateLimitStore, SessionStore } from 'trivet-client/express';

export function middleware(trivet: Trivet): unknown[] {
  // @ts-expect-error The TTL is in milliseconds.
  new SessionStore(trivet, { ttl: '1h' });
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

export async function users(store: SessionStore<{ user: string }>): Promise<(string | undefined)[]> {
  await store.set('id', { cookie: {}, user: 'ann' });
  const all = await store.all();
  return [(await store.get('id'))?.user, ...all.map(({ id, user }) => id + user)];
}
