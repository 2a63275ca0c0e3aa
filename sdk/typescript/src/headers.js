/**
 * Returns a header of a response, with repeated values joined. Node builds `response.headers` only when it is used, which
 * costs more than the few lookups that every call needs.
 * @param {import('node:http').IncomingMessage | undefined} response
 * @param {string} name in lower case
 */
export function headerOf(response, name) {
  const raw = response?.rawHeaders ?? [];
  let value;
  for (let i = 0; i < raw.length; i += 2) {
    if (raw[i]?.length !== name.length || raw[i]?.toLowerCase() !== name) continue;
    value = value === undefined ? raw[i + 1] : `${value}, ${raw[i + 1]}`;
  }
  return value;
}
