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
    rateLimit({ store: new RateLimitStore(trivet, { prefix: 'rate/login/' }) }),
  ];
}
