// Measures calls per second of Trivet and of Redis.
const rounds = 3;

/** @type {(callers: number, caller: (number: number) => Promise<void>) => Promise<unknown>} */
export const together = (callers, caller) => Promise.all(Array.from({ length: callers }, (_, i) => caller(i)));

/** @type {(roundMs: number) => (callers: number, call: (caller: number) => Promise<unknown>) => Promise<number>} */
export const callRate = (roundMs) => async (callers, call) => {
  const began = performance.now();
  let calls = 0;
  await together(callers, async (caller) => {
    for (; performance.now() - began < roundMs; calls++) await call(caller);
  });
  return (calls * 1000) / (performance.now() - began);
};

/** The systems take turns, so that other load affects both alike. The median leaves out the warm-up. */
export async function compare(name, callers, rate, ...systems) {
  const rates = systems.map(() => []);
  for (let round = 0; round < rounds; round++) {
    for (const [i, system] of systems.entries()) rates[i].push(await rate(callers, system));
  }
  const [ours, theirs] = rates.map((each) => Math.round(each.sort((a, b) => a - b)[rounds >> 1]));
  console.log(`| Node | ${name} | ${callers} | ${ours} | ${theirs} | ${(ours / theirs).toFixed(2)} |`);
}
