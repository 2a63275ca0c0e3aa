package rehearsal

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	binary   = flag.String("binary", "", "absolute path of the trivet binary to test")
	previous = flag.String("previous", "", "absolute path of the previous release's binary")
	seed     = flag.Uint64("seed", 1, "first seed")
	rounds   = flag.Int("rounds", 1, "number of seeds")
	duration = flag.Duration("duration", 0, "run fresh seeds for this long")
	given    = flag.String("chain", "", "an origin and procedures, separated by commas, `matrix` for every pair of them, or live for all mistakes (default: drawn from the seed)")
)

// An origin is a number of initial members, and the procedure that gives them a past.
type origin struct {
	members int
	past    string
}

var origins = map[string]origin{
	"three":     {members: 3},
	"grown":     {members: 1},
	"recovered": {3, "recover"},
	"restored":  {3, "restore"},
	"secured":   {3, "secure"},
	"upgraded":  {3, "upgrade"},
}

var procedures = map[string]func(*site){
	"replace-first":   (*site).replaceFirst,
	"replace-new-id":  (*site).replaceUnderNewID,
	"replace-all":     (*site).replaceAll,
	"grow":            (*site).growAndShrink,
	"shrink":          (*site).shrinkAndGrow,
	"absent":          (*site).changeWhileAbsent,
	"move":            (*site).moveMembers,
	"replica":         (*site).promoteReplica,
	"restart":         (*site).rollingRestart,
	"outage":          (*site).restartAll,
	"recover":         (*site).recoverFromSurvivor,
	"recover-two":     (*site).recoverFromTwo,
	"recover-replica": (*site).recoverFromReplica,
	"stop-before":     (*site).recoverBeforeEntry,
	"export":          (*site).exportKeys,
	"export-jobs":     (*site).exportJobs,
	"undelete":        (*site).undeletePrefixes,
	"histories":       (*site).restoreAmongHistories,
	"roll-back":       (*site).rollBackAll,
	"restore":         (*site).restoreIntoNewCluster,
	"clone":           (*site).letCloneEscape,
	"old-members":     (*site).returnAfterRecovery,
	"bad-snapshot":    (*site).damageLeadersSnapshot,
	"secure":          (*site).secure,
	"rotate-ca":       (*site).rotateCA,
	"credentials":     (*site).replaceCredentials,
	"upgrade":         (*site).upgrade,
	"pod-replace":     (*site).replacePod,
	"pod-scale":       (*site).scalePods,
	"pod-recover":     (*site).recoverPods,
	"pod-rotate-ca":   (*site).rotatePodCA,
	"pod-restore":     (*site).restorePods,
	"total-loss":      (*site).restoreAfterTotalLoss,
	"read-only-certs": (*site).renewWithoutWriting,
}

// needTLS lists the procedures that apply only to a secured cluster.
var needTLS = []string{"rotate-ca", "credentials", "pod-rotate-ca", "pod-restore", "total-loss", "read-only-certs"}

// A chain is the name of an origin, followed by those of procedures. The cluster is unsecured until
// "secure", and runs the previous release until "upgrade", if the chain has those steps.
type chain []string

func (c chain) steps() []string {
	if past := origins[c[0]].past; past != "" {
		return append([]string{past}, c[1:]...)
	}
	return c[1:]
}

// allows reports whether a procedure can come next.
func (c chain) allows(name string) bool {
	switch name {
	case "upgrade": // more steps on the previous release would only find its known bugs
		return len(c) == 1 && !slices.Contains(c.steps(), name)
	case "secure":
		return !slices.ContainsFunc(c.steps(), func(step string) bool { return step == name || slices.Contains(needTLS, step) })
	}
	return true
}

func drawChain(seed uint64) chain {
	const length = 4
	rnd := rand.New(rand.NewPCG(seed, 0))
	c := chain{pick(rnd, names(origins))}
	for len(c) <= length {
		if name := pick(rnd, names(procedures)); c.allows(name) && !slices.Contains(c, name) {
			c = append(c, name)
		}
	}
	return c
}

// drawLiveChain has every mistake in a random order. Consecutive seeds alternate between the endings.
func drawLiveChain(seed uint64) chain {
	steps := names(mistakes)
	rand.New(rand.NewPCG(seed, 1)).Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	return slices.Concat(chain{live}, steps, chain{[]string{"full-quota", "full-disk"}[seed%2]})
}

// regressions has found a replacement that elected itself, one that trusted nobody, and two ways to lose the CA key.
var regressions = chain{"recovered", "replace-first", "replace-all", "replica", "recover-replica"}

func chainsOf(seed uint64, first bool) (chains []chain) {
	switch *given {
	case "":
		chains = []chain{drawLiveChain(seed)} // the longest should start first
		if first {
			chains = append(chains, regressions)
		}
		return append(chains, drawChain(seed))
	case "matrix":
		for _, origin := range names(origins) {
			for _, name := range names(procedures) {
				if (chain{origin}).allows(name) {
					chains = append(chains, chain{origin, name})
				}
			}
		}
		return chains
	case live:
		return []chain{drawLiveChain(seed)}
	}
	return []chain{strings.Split(*given, ",")}
}

func TestRehearsal(t *testing.T) {
	if *binary == "" || runtime.GOOS != "linux" {
		t.Skip("needs Linux and prebuilt binaries; make rehearsal runs it")
	}
	first, end := *seed, time.Now().Add(*duration)
	if *duration > 0 {
		first = uint64(rand.Uint32())
	}
	for seed := first; seed < first+uint64(*rounds) || time.Now().Before(end); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			for _, c := range chainsOf(seed, seed == first) {
				t.Run(c.String(), func(t *testing.T) {
					t.Parallel()
					c.rehearse(t, seed)
				})
			}
		})
	}
}

func (c chain) String() string { return strings.Join(c, ",") }

func (c chain) rehearse(t *testing.T, seed uint64) {
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("to repeat: make rehearsal SEED=%d CHAIN=%s", seed, c)
		}
	})
	s := newSite(t, fmt.Sprint(seed, c))
	if c[0] == live {
		s.rehearseLive(c.steps())
		return
	}
	require.Contains(t, names(origins), c[0])
	require.Subset(t, names(procedures), c.steps())
	s.secured = !slices.Contains(c.steps(), "secure")
	if slices.Contains(c.steps(), "upgrade") {
		require.NotEmpty(t, *previous, "an upgrade needs -previous")
		s.binary = *previous
	}
	s.begin(origins[c[0]].members)
	for _, name := range c.steps() {
		s.note("== %s", name)
		procedures[name](s)
		s.settle()
		s.retry(status)
	}
}

func names[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func pick[T any](rnd *rand.Rand, from []T) T { return from[rnd.IntN(len(from))] }
