package ui

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A request for the newest samples considers only 20 seconds before them. After a longer outage, it cannot tell who
// led before, so its event has no cause.
func TestAReelectionAfterALongOutageIsNoChangeOfLeader(t *testing.T) {
	out := runModule(t, `
let now = 1e6;
const leaderless = { t: now - 60000, kind: 'leaderless', node: '' };
const leads = { t: now + 2000, kind: 'leads', node: 'n1', term: 3 };
function activity(since) {
  const t = [];
  for (let at = Math.max(since + 2000, 9e5); at <= now; at += 2000) t.push(at);
  const events = [leaderless, since ? leads : { ...leads, cause: 'reelection' }].filter(e => t.includes(e.t));
  const series = { reads: t.map(() => 0) };
  return { t, events, all: {}, nodes: { n1: series, n3: series }, stored: {} };
}
Object.assign(globalThis, {
  sessionStorage: { getItem: () => null }, addEventListener() {}, document: { addEventListener() {} },
  async fetch(path) {
    const { pathname, searchParams } = new URL(path, 'http://member');
    return Response.json(pathname === '/v1/activity' ? activity(+searchParams.get('since')) : { members: [], uptime: '1h' });
  },
});
const { live, start } = await import('./live.js');
for (let polls = 0; polls < 3; polls++, now += 2000) await start();
console.log(live.events.map(e => e.cause ?? e.kind).join());
process.exit(); // the next poll is scheduled
`)
	require.Equal(t, "leaderless,reelection\n", out)
}
