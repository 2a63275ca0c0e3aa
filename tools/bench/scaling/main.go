// Command scaling says how many puts a cluster does on machines with more cores than those that Trivet is measured
// on, and what limits it there. It simulates the steps of a put (group.go) with their measured costs.
package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"
)

// measured are the costs for keys and values of the load generator.
// docs/design/scaling.md says how they were measured.
var measured = costs{
	client:   cost{20 * time.Microsecond, 5500 * time.Nanosecond},
	request:  cost{40 * time.Microsecond, 700 * time.Nanosecond},
	propose:  cost{60 * time.Microsecond, 250 * time.Nanosecond},
	follow:   cost{86 * time.Microsecond, 370 * time.Nanosecond},
	commit:   cost{30 * time.Microsecond, 0},
	apply:    cost{0, 1020 * time.Nanosecond},
	anywhere: cost{100 * time.Microsecond, 800 * time.Nanosecond},
	sync:     cost{180 * time.Microsecond, 900 * time.Nanosecond},
	network:  20 * time.Microsecond,
}

// setting is a cluster and its callers.
type setting struct {
	cores   int
	callers int
	// perClient is how many callers share a Go client: how many requests a program serves at a time.
	perClient int
	groups    int
	// syncs is how many files a disk syncs at the same time; 0 is for one.
	syncs int
	// together puts all members and clients on one host. Otherwise each has its own.
	together bool
}

// outcome is what a cluster did in a second, and the share of time in which its parts were at work. All are those of
// the busiest.
type outcome struct {
	puts                     float64
	cores, disk, main, apply float64
}

// limit names the part that was busiest, and says how busy.
func (o outcome) limit() string {
	name, share := "cores", o.cores
	for _, p := range []struct {
		name  string
		share float64
	}{{"disk", o.disk}, {"one entry at a time", o.main}, {"the one that applies", o.apply}} {
		if p.share > share {
			name, share = p.name, p.share
		}
	}
	return fmt.Sprintf("%s %.0f %%", name, 100*share)
}

// simulate runs a cluster for a while, of which the first fifth does not count.
func simulate(s setting, costs costs) outcome {
	const warm, end = time.Second / 5, time.Second
	c := &clock{}
	newHost := func(cores int) *host {
		return &host{size: cores, cores: newPlaces(c, cores), disk: newPlaces(c, max(s.syncs, 1))}
	}
	var hosts []*host
	for range 3 {
		if s.together && len(hosts) > 0 {
			hosts = append(hosts, hosts[0])
			continue
		}
		hosts = append(hosts, newHost(s.cores))
	}
	var groups []*group
	for i := range s.groups { // the leaders are spread over the hosts
		groups = append(groups, newGroup(c, &costs, append(hosts[i%3:3:3], hosts[:i%3]...)))
	}
	random := rand.New(rand.NewPCG(1, 2))
	var clients []*client
	for left := s.callers; left > 0; left -= s.perClient {
		at := hosts[0]
		if !s.together {
			at = newHost(2)
		}
		one := &client{host: at, costs: &costs, groups: groups, random: random}
		clients = append(clients, one)
		// They do not begin all at the same moment.
		c.after(time.Duration(random.Int64N(int64(time.Millisecond))), func() { one.start(min(left, s.perClient)) })
	}

	var parts []*places
	for _, h := range hosts {
		parts = append(parts, h.cores, h.disk)
	}
	for _, g := range groups {
		for _, m := range g.members {
			parts = append(parts, m.main, m.apply)
		}
	}
	c.run(warm)
	before := map[*places]time.Duration{}
	for _, p := range parts {
		before[p] = p.used
	}
	done := 0
	for _, one := range clients {
		done -= one.done
	}
	c.run(end)
	for _, one := range clients {
		done += one.done
	}
	const seconds = float64(end-warm) / float64(time.Second)
	busy := func(p *places, n int) float64 {
		return (p.used - before[p]).Seconds() / seconds / float64(n)
	}
	o := outcome{puts: float64(done) / seconds}
	for _, h := range hosts {
		o.cores, o.disk = max(o.cores, busy(h.cores, s.cores)), max(o.disk, busy(h.disk, max(s.syncs, 1)))
	}
	for _, g := range groups {
		for _, m := range g.members {
			o.main, o.apply = max(o.main, busy(m.main, 1)), max(o.apply, busy(m.apply, 1))
		}
	}
	return o
}

// column is a setting with its costs, under a title.
type column struct {
	title string
	setting
	costs
}

// table has a row for each number of callers, and in each cell what cell says of the outcome.
func table(callers []int, columns []column, cell func(outcome) string) string {
	var b strings.Builder
	b.WriteString("| callers |")
	for _, c := range columns {
		fmt.Fprintf(&b, " %s |", c.title)
	}
	b.WriteString("\n| ---: |" + strings.Repeat(" ---: |", len(columns)) + "\n")
	for _, n := range callers {
		fmt.Fprintf(&b, "| %s |", thousands(n))
		for _, c := range columns {
			c.setting.callers = n
			fmt.Fprintf(&b, " %s |", cell(simulate(c.setting, c.costs)))
		}
		b.WriteString("\n")
	}
	return b.String()
}

// thousands writes a number with commas.
func thousands(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", thousands(n/1000), n%1000)
}

// puts rounds to three digits: the costs are no better known.
func puts(o outcome) string {
	step := 1
	for n := int(o.puts); n >= 1000; n /= 10 {
		step *= 10
	}
	return thousands((int(o.puts) + step/2) / step * step)
}

func main() {
	flag.Usage = func() {
		fmt.Fprintln(flag.CommandLine.Output(), "scaling prints the tables of docs/design/scaling.md. It has no flags.")
	}
	flag.Parse()
	withLimit := func(o outcome) string { return puts(o) + " (" + o.limit() + ")" }
	callers := []int{64, 256, 1024, 4096, 16384}

	fmt.Print("Everything on one machine of two cores, with one client:\n\n")
	fmt.Println(table(callers[:3], []column{{"puts a second", setting{cores: 2, groups: 1, perClient: 1024, together: true}, measured}}, puts))

	apart := func(cores, groups int) setting { return setting{cores: cores, groups: groups, perClient: 64} }
	fmt.Print("Each member on a machine of its own, with what is busiest:\n\n")
	fmt.Println(table(callers, []column{
		{"2 cores", apart(2, 1), measured}, {"8 cores", apart(8, 1), measured}, {"32 cores", apart(32, 1), measured},
	}, withLimit))

	fast, waits := measured, measured
	fast.sync = cost{fast.sync.once / 5, fast.sync.each / 5}
	waits.waitsForDisk = true
	fmt.Print("The same with 8 cores, if something were otherwise:\n\n")
	fmt.Println(table(callers, []column{
		{"as it is", apart(8, 1), measured}, {"raft waits for the disk", apart(8, 1), waits}, {"disks five times as fast", apart(8, 1), fast},
	}, withLimit))

	for _, syncs := range []int{1, 3} {
		several := func(groups int) setting {
			s := apart(8, groups)
			s.syncs = syncs
			return s
		}
		fmt.Printf("Several groups on the same three machines of 8 cores, whose disks sync %d of their logs at a time:\n\n", syncs)
		fmt.Println(table(callers, []column{
			{"1 group", several(1), measured}, {"3", several(3), measured}, {"9", several(9), measured}, {"27", several(27), measured},
		}, puts))
	}
}
