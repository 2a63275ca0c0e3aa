// Express sessions and a rate limit that all instances of a service share:
//
//   createApp(new Trivet(), { secret: process.env.SESSION_SECRET }).listen(8080);
import { callbackify } from 'node:util';
import express from 'express';
import session from 'express-session';

const idleTime = 30 * 60_000;

function sessionStore(trivet) {
  return Object.assign(new session.Store(), {
    get: callbackify(async (id) => (await trivet.get(`sessions/${id}`))?.value),
    set: callbackify((id, data) => trivet.put(`sessions/${id}`, data, { ttl: idleTime })),
    touch: callbackify((id) => trivet.touch(`sessions/${id}`)),
    destroy: callbackify((id) => trivet.delete(`sessions/${id}`)),
  });
}

function rateLimit(trivet, limit, window) {
  return async (request, response, next) => {
    try {
      await trivet.add(`rate/${request.ip}`, 1, { max: limit, ttl: window });
    } catch (error) {
      if (error.code !== 'out_of_bounds') return next(error);
      return response.set('Retry-After', Math.ceil((error.problem.remaining_ms ?? window) / 1000)).sendStatus(429);
    }
    next();
  };
}

export function createApp(trivet, { secret, limit = 100, window = 60_000 }) {
  return express()
    .use(rateLimit(trivet, limit, window))
    .use(session({ secret, store: sessionStore(trivet), resave: false, saveUninitialized: false }))
    .get('/', (request, response) => {
      request.session.visits = (request.session.visits ?? 0) + 1;
      response.json({ visits: request.session.visits });
    });
}
