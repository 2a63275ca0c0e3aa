package differential

import (
	"cmp"
	"crypto/tls"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"trivet/etcdsuites/internal/cluster"
)

var (
	seed      = flag.Uint64("seed", 1, "of the random requests")
	requests  = flag.Int("requests", 3000, "how many random requests are sent")
	failures  = flag.Int("failures", 3, "how many different sequences are looked for before the test ends")
	binary    = flag.String("trivet", "../../../bin/trivet", "the program that is compared with etcd")
	reference = flag.String("reference", "", "endpoints of a running etcd, HOST:PORT,…; by default the test starts one")
	compared  = flag.String("compared", "", "endpoints of what is compared with it; \"etcd\" starts another etcd; by default the test starts Trivet")
)

// members is how many each of the two clusters has.
const members = 3

func TestMain(m *testing.M) {
	cluster.RunIfMember()
	os.Exit(m.Run())
}

// start returns a cluster to send requests to: a running one, if its endpoints are given.
func start(t *testing.T, system, endpoints string) *target {
	if endpoints == "" || endpoints == "etcd" {
		return launch(t, cluster.Config{System: cmp.Or(endpoints, system), Members: members})
	}
	return connect(t, system, strings.Split(endpoints, ","), nil)
}

// startCluster starts a cluster that runs until the test ends.
func startCluster(t *testing.T, cfg cluster.Config) *cluster.Cluster {
	path, err := filepath.Abs(*binary)
	if err != nil {
		t.Fatal(err)
	}
	cfg.Dir, cfg.Trivet = t.TempDir(), path
	c, err := cluster.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if ended := c.Ended(); ended != "" {
			t.Errorf("%s: %s", cfg.System, ended)
		}
		c.Close()
	})
	c.LogOnFailure(t)
	return c
}

// launch starts a cluster and connects to it.
func launch(t *testing.T, cfg cluster.Config) *target {
	c := startCluster(t, cfg)
	target := connect(t, cfg.System, c.Endpoints(), c.Credentials.TLS)
	if cfg.System == "trivet" {
		target.restartable = c
	}
	return target
}

func connect(t *testing.T, system string, endpoints []string, config *tls.Config) *target {
	target, err := newTarget(system, endpoints, config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(target.close)
	return target
}

// sequenceLength is how many random steps follow each other on one store.
const sequenceLength = 100

// shrinkTime is the most that is spent on making a sequence shorter.
const shrinkTime = 20 * time.Second

func TestAnswersAreEtcds(t *testing.T) {
	p := pair{start(t, "etcd", *reference), start(t, "trivet", *compared)}
	t.Run("NeverCompacted", func(t *testing.T) { // first, because every other sequence begins with a compaction
		if strings.Contains(*reference+*compared, ":") {
			t.Skip("it needs new clusters")
		}
		p.each(func(_ int, c *target) { c.now = 1 })
		switch m, _ := p.randomFromHere(t, *seed, math.MaxUint64); {
		case m == nil:
		case unanswered(m.answers[0]) || unanswered(m.answers[1]):
			t.Skip("a request was not answered, and the clusters are not new any more")
		default:
			t.Errorf("seed %d: %s", *seed, m.report(p))
		}
	})
	t.Run("Scenarios", p.testScenarios)
	t.Run("Differences", func(t *testing.T) {
		if *compared == "etcd" {
			t.Skip("between etcd and etcd there are none")
		}
		for _, d := range Differences {
			if d.shown == nil {
				continue
			}
			t.Run(d.Etcd, func(t *testing.T) {
				m, err := p.replay(t.Context(), d.shown)
				if err != nil {
					t.Fatal(err)
				}
				if m == nil || len(m.steps) < len(d.shown) || !strings.Contains(m.answers[1], d.says) {
					t.Errorf("is not as the table says: %+v", m)
				}
			})
		}
	})
	t.Run("Recipes", func(t *testing.T) {
		for i, target := range p {
			t.Run([]string{"reference", "compared"}[i], func(t *testing.T) {
				t.Parallel()
				testRecipes(t, target)
			})
		}
	})
	t.Run("Random", func(t *testing.T) {
		found := make(map[string]bool)
		sent, round := 0, 0
		defer func() { t.Logf("%d requests in %d sequences", sent, round) }()
		for ; sent < *requests; round++ {
			all := insist(t, func() []*mismatch {
				m, n := p.random(t, *seed, uint64(round))
				if sent += n; m == nil {
					return nil
				}
				return []*mismatch{m}
			})
			if all == nil {
				continue
			}
			m := p.shrink(t.Context(), all[0], shrinkTime)
			if report := m.report(p); !found[report] {
				found[report] = true
				t.Errorf("seed %d, sequence %d: %s", *seed, round, report)
			}
			if len(found) == *failures {
				t.Fatal("enough")
			}
		}
	})
}

// The reference is neither secured nor restarted, because neither may change a response.
func TestSecuredWithRestarts(t *testing.T) {
	if *compared != "" {
		t.Skip("it needs to start Trivet itself")
	}
	p := pair{start(t, "etcd", *reference), launch(t, cluster.Config{System: "trivet", Members: members, Secured: true})}
	t.Run("Scenarios", p.testScenarios)
	t.Run("Recipes", func(t *testing.T) { testRecipes(t, p[1]) })
	t.Run("Random", func(t *testing.T) {
		for sent, round := 0, uint64(0); sent < *requests/10; round++ {
			// Restarting every member includes the leader.
			var restarts []step
			for member := range members {
				restarts = append(restarts, restart{member: member, kill: round%2 == 0})
			}
			for _, m := range insist(t, func() []*mismatch {
				m, n := p.random(t, *seed, round, restarts...)
				if sent += n; m == nil {
					return nil
				}
				return []*mismatch{m}
			}) {
				t.Fatalf("seed %d, sequence %d: %s", *seed, round, p.shrink(t.Context(), m, shrinkTime).report(p))
			}
		}
	})
}

func (p pair) testScenarios(t *testing.T) {
	for _, name := range slices.Sorted(maps.Keys(scenarios)) {
		steps := scenarios[name]
		t.Run(name, func(t *testing.T) {
			if p[1].tls != nil && (name == "metadata" || name == "the cluster") {
				t.Skip("it expects authentication to be disabled")
			}
			for _, m := range insist(t, func() (all []*mismatch) {
				if err := p.begin(t.Context()); err != nil {
					t.Fatal(err)
				}
				// To the end, also after a mismatch: each step is of another kind.
				for i, s := range steps {
					if answers := p.send(t.Context(), s); judge(s, answers) != same {
						all = append(all, &mismatch{steps[:i+1], answers})
					}
				}
				return all
			}) {
				t.Error(m.report(p))
			}
		})
	}
}

// insist does something again, at most twice, if a member did not answer in it. On a busy
// machine a cluster may find itself a new leader, which is no difference.
func insist(t *testing.T, do func() []*mismatch) []*mismatch {
	for try := 1; ; try++ {
		all := do()
		i := slices.IndexFunc(all, func(m *mismatch) bool { return unanswered(m.answers[0]) || unanswered(m.answers[1]) })
		if i < 0 || try == 3 {
			return all
		}
		t.Logf("once more, because a member did not answer: %q", all[i].answers)
	}
}

// random sends a random sequence, which depends on seed and round alone, and returns how
// many requests that were: a difference on purpose ends it. Faults are spread evenly over it.
func (p pair) random(t *testing.T, seed, round uint64, faults ...step) (m *mismatch, sent int) {
	if err := p.begin(t.Context()); err != nil {
		t.Fatal(err)
	}
	return p.randomFromHere(t, seed, round, faults...)
}

// randomFromHere is random for empty clusters that are at the same revision.
func (p pair) randomFromHere(t *testing.T, seed, round uint64, faults ...step) (m *mismatch, sent int) {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, round)), compacted: 1}
	var steps []step
	faultInterval := sequenceLength / (len(faults) + 1)
	for i := range sequenceLength {
		g.now = p[0].now - p[0].before
		var s step = events{}
		if len(faults) > 0 && i > 0 && i%faultInterval == 0 {
			s, faults = faults[0], faults[1:]
		} else if i < sequenceLength-1 {
			s = g.next()
		}
		steps = append(steps, s)
		answers := p.send(t.Context(), s)
		switch judge(s, answers) {
		case different:
			return &mismatch{steps, answers}, len(steps)
		case onPurpose:
			return nil, len(steps)
		}
	}
	return nil, len(steps)
}

// docs/reference/etcd-compatibility.md has the tables of differences. With TRIVET_WRITE_DOCS=1 they are written anew.
func TestDifferencesAreDocumented(t *testing.T) {
	const path = "../../../docs/reference/etcd-compatibility.md"
	want, rows := "", 0
	for _, topic := range []struct {
		heading     string
		differences []Difference
	}{
		{"Limits", limitDifferences},
		{"Keys, transactions and leases", keyDifferences},
		{"Watches", watchDifferences},
		{"Operation", operationDifferences},
	} {
		want += "### " + topic.heading + "\n\n| etcd | Trivet |\n| --- | --- |\n"
		for _, d := range topic.differences {
			want += fmt.Sprintf("| %s | %s |\n", d.Etcd, d.Trivet)
		}
		want += "\n"
		rows += len(topic.differences)
	}
	if rows != len(Differences) {
		t.Fatalf("%d of %d differences are under a heading: add one here for the others", rows, len(Differences))
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	table := regexp.MustCompile(`(?m)(^### .*\n\n\| etcd \|.*\n(\|.*\n)+\n)+`)
	have := table.Find(text)
	if have == nil {
		t.Fatalf("%s has no heading (###) with a table that begins with | etcd |", path)
	}
	if os.Getenv("TRIVET_WRITE_DOCS") != "" {
		if err := os.WriteFile(path, table.ReplaceAllLiteral(text, []byte(want)), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(have) != want {
		t.Errorf("run the test with TRIVET_WRITE_DOCS=1: the tables of %s are not those of differences.go", path)
	}
}
