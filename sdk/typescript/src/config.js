/** @import { Options } from './types.js' */
import { existsSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { createSecureContext } from 'node:tls';
import { milliseconds } from './duration.js';
import { now } from './time.js';
import { Timeline } from './timeline.js';
import { refuseNearMiss } from './variables.js';

const defaultEndpoints = 'http://127.0.0.1:7071,http://127.0.0.1:7072,http://127.0.0.1:7073';
const reloadEvery = 3000;
/** Requests append their own route to an endpoint, so a write could go to another key. A proxy may use any other path. */
const routeInPath = /\/v1\/(kv|batch|txn|watch|leases|locks|sessions|pools|queues|indexes|snapshot|compact|cluster|status)(?=\/|$)/;

/** An internal option, which replaces `process.env`. */
export const environment = Symbol('environment');

/** Reads UTF-8, or UTF-16 with a byte order mark. @param {string} path */
function readText(path) {
  const bytes = readFileSync(path);
  if (bytes[0] === 0xfe && bytes[1] === 0xff) bytes.swap16();
  return bytes.toString(bytes[0] === 0xff && bytes[1] === 0xfe ? 'utf16le' : 'utf8').trim();
}

/** @type {(text: string, source: string) => string} */
function checkToken(text, source) {
  if (!/^[!-~]+$/.test(text)) throw new TypeError(`${source} must hold one token, without spaces`);
  return text;
}

/** @type {(text: string, secured: boolean) => URL} */
function parseEndpoint(text, secured) {
  if (/[@?#]/.test(text)) throw new TypeError('an endpoint must not have a user, a password, a query or a fragment');
  const url = text.includes('://') ? text : `${secured ? 'https' : 'http'}://${text.replace(/^(\[.*?\]|[^:/]+)(?=\/|$)/, '$1:7071')}`;
  if (!/^https?:/i.test(url) || !URL.canParse(url)) throw new TypeError(`the endpoint ${text} is not an HTTP or HTTPS URL`);
  const parsed = new URL(url);
  const [route] = routeInPath.exec(parsed.pathname) ?? [];
  if (route) throw new TypeError(`the endpoint ${text}: ${route} is a route of the API, which each request adds itself: end the URL before it`);
  parsed.pathname = parsed.pathname.replace(/(\/v1)?\/*$/, '');
  return parsed;
}

/** The options, completed from the environment. */
export class Config {
  /** The cluster that the endpoints have led to. */
  timeline = new Timeline();
  #token = '';
  #file = '';
  #loaded = now();

  /** @param {Options & {[environment]?: NodeJS.ProcessEnv}} options */
  constructor(options) {
    const variables = options[environment] ?? process.env, env = (/** @type {string} */ name) => variables[`TRIVET_${name}`] || undefined;
    const certs = options.certs || env('CERTS');
    const inCerts = (/** @type {string} */ name) => (certs && existsSync(join(certs, name)) ? join(certs, name) : undefined);
    // A directory may rely on the system's CAs. One with none of the files is a mistake, which reading ca.crt reports.
    const ca = options.ca || env('CA') || (inCerts('token') || inCerts('endpoints') ? inCerts('ca.crt') : certs && join(certs, 'ca.crt'));
    const cert = options.clientCert || env('CLIENT_CERT'), key = options.clientKey || env('CLIENT_KEY');
    const bundle = ca && readText(ca);
    if (ca && !bundle?.includes('-----BEGIN CERTIFICATE-----')) throw new TypeError(`${ca} has no PEM certificate`);
    this.secured = Boolean(ca || cert);
    this.tls = this.secured ? createSecureContext({ ca: bundle, cert: cert && readText(cert), key: key && readText(key) }) : undefined;

    const file = options.tokenFile ?? (options.token === undefined ? env('TOKEN_FILE') ?? (env('TOKEN') ? undefined : inCerts('token')) : undefined);
    const token = (options.token ?? env('TOKEN'))?.trim();
    if (file) this.#token = checkToken(readText(file), file);
    else if (token) this.#token = checkToken(token, 'the token setting');
    if (file && statSync(file).isFile()) this.#file = file; // a pipe can be read only once

    const listed = inCerts('endpoints');
    const endpoints = options.endpoints ?? env('ENDPOINTS') ?? (listed ? readText(listed).replace(/#.*/g, '') : undefined);
    if (endpoints === undefined) { // the client would write to another cluster than the intended one
      refuseNearMiss(variables, 'TRIVET_ENDPOINTS');
      if (!certs) refuseNearMiss(variables, 'TRIVET_CERTS');
    }
    /** The default ports keep their order, because the later ones may belong to other servers. */
    this.ordered = endpoints === undefined;
    const names = String(endpoints ?? defaultEndpoints).split(/[\s,]+/).filter(Boolean);
    this.endpoints = names.map((text) => parseEndpoint(text, this.secured));
    this.schemeless = new Set(this.endpoints.filter((_, i) => !names[i]?.includes('://')));
    if (this.endpoints.length === 0) throw new TypeError('there are no endpoints');
    this.timeout = milliseconds('timeout', options.timeout ?? 10_000);
    if (!(this.timeout > 0)) throw new RangeError('the timeout must be positive');
    this.onCall = options.onCall;
    this.traceparent = options.traceparent;
    if ([this.onCall, this.traceparent].some((hook) => hook && typeof hook !== 'function')) throw new TypeError('onCall and traceparent must be functions');
  }

  /** Returns the token, or '' if there is none. */
  token(reload = false) {
    if (this.#file && (reload || now() - this.#loaded > reloadEvery)) {
      this.#loaded = now();
      try {
        this.#token = checkToken(readText(this.#file), this.#file);
      } catch {
        // The file may be in the middle of its replacement.
      }
    }
    return this.#token;
  }
}
