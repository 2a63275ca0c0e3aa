package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os/exec"
	"slices"
	"strings"
	"time"

	"trivet/bench/internal/systems"
)

// A contestant is a system and a way to call it.
type contestant struct {
	name, title, color string
	system             systems.System
	options            systems.Options
}

// baseline is the contestant that ratios refer to.
const baseline = "postgres3"

func (o options) contestants() []contestant {
	trivet := systems.Trivet{Binary: o.trivet}
	return []contestant{
		{"trivet", "Trivet, Go client", "#0072b2", trivet, systems.Options{}},
		{"before", "Trivet before, Go client", "#000000", systems.Trivet{Binary: o.before}, systems.Options{}},
		{"bounded", "Trivet, bounded gets", "#7b4fb5", trivet, systems.Options{Bounded: true}},
		{"http", "Trivet, net/http", "#56b4e9", trivet, systems.Options{NetHTTP: true}},
		{baseline, "PostgreSQL, two standbys", "#d55e00", systems.Postgres{Standbys: 2}, systems.Options{}},
		{"postgres1", "PostgreSQL, single", "#e69f00", systems.Postgres{}, systems.Options{}},
		{"etcd", "etcd", "#009e73", systems.Etcd{}, systems.Options{}},
		{"redis", "Redis, single", "#999999", systems.Redis{}, systems.Options{}},
	}
}

// A scenario is one comparison, on new clusters.
type scenario struct {
	name, title string
	measure     func(*bench, context.Context, scenario) error
	// others names the contestants besides trivet and before.
	others      string
	contestants []contestant
	env         systems.Env
	clients     int
	workload    workload
	// rates are offered in order until a system saturates. The reference rate, which the summary
	// shows, gets three times the turns.
	rates            []int
	reference, turns int
}

func scenarios() []scenario {
	const all, sql = "http postgres3 postgres1 etcd redis", "postgres3 postgres1"
	var (
		fine   = []int{1000, 2000, 4000, 6000, 8000, 12000, 16000, 24000, 32000, 48000, 64000, 96000, 128000, 192000, 256000}
		coarse = []int{2000, 4000, 8000, 16000, 32000, 64000, 128000, 256000}
		reads  = keyValue(0.1, uniformKeys)
		writes = keyValue(0.5, zipfKeys)
	)
	sweep := func(name, title, others string, clients int, w workload) scenario {
		return scenario{
			name: name, title: fmt.Sprintf("%s, %d clients", title, clients), measure: (*bench).sweep,
			others: others, clients: clients, workload: w, rates: coarse, reference: coarse[0], turns: 1,
		}
	}
	headline := sweep("reads-16", "90/10", all, 16, reads)
	headline.rates, headline.reference, headline.turns = fine, 4000, 2
	secure := sweep("tls", "90/10 with TLS and authentication", "http postgres3", 16, reads)
	secure.rates, secure.reference, secure.env.Secure = []int{4000}, 4000, true
	zones := sweep("zones", "90/10 in three zones 2 ms apart", "bounded postgres3 etcd", 16, reads)
	zones.rates, zones.reference, zones.env.RoundTrip = []int{1000}, 1000, 2*time.Millisecond
	return []scenario{
		headline,
		sweep("reads-64", "90/10", all, 64, reads),
		sweep("zipf-16", "50/50 with Zipf keys", all, 16, writes),
		sweep("zipf-64", "50/50 with Zipf keys", all, 64, writes),
		sweep("shop-16", "Shop", sql, 16, shopMix),
		sweep("shop-64", "Shop", sql, 64, shopMix),
		secure,
		zones,
		{name: "overload", title: "puts beyond saturation, with a tenth of a CPU per member, 16 clients", measure: (*bench).overload, others: "http", clients: 16, workload: flood, turns: 1},
		{name: "closed", title: "closed loop on one client", measure: (*bench).closedLoop, others: all, clients: 1, workload: reads, turns: 2},
		{name: "large", title: "memory and failover", measure: (*bench).large, others: "etcd", turns: 3},
	}
}

// plan returns the selected scenarios, with the selected contestants that are installed.
func (b *bench) plan(ctx context.Context) (plan []scenario, err error) {
	selected, err := choose("-scenarios", b.scenarios, scenarios(), func(s scenario) string { return s.name })
	if err != nil {
		return nil, err
	}
	contestants, err := b.installed(ctx)
	if err != nil {
		return nil, err
	}
	for _, s := range selected {
		for _, c := range contestants {
			if slices.Contains(strings.Fields("trivet before "+s.others), c.name) {
				s.contestants = append(s.contestants, c)
			} else if len(b.systems) > 0 {
				log.Printf("%s does not take part in %s", c.name, s.name)
			}
		}
		if len(b.rates) > 0 {
			if s.rates = b.rates; !slices.Contains(s.rates, s.reference) {
				s.reference = s.rates[0]
			}
		}
		if b.turns > 0 {
			s.turns = b.turns
		}
		if len(s.contestants) > 0 {
			plan = append(plan, s)
		}
	}
	if len(plan) == 0 {
		return nil, errors.New("none of the selected systems takes part in the selected scenarios")
	}
	for _, program := range []string{"ss", "openssl"} {
		if _, err := exec.LookPath(program); err != nil {
			return nil, fmt.Errorf("%w; install iproute2 and openssl", err)
		}
	}
	return plan, nil
}

// installed returns the selected contestants. It skips missing ones unless they were named.
func (b *bench) installed(ctx context.Context) (found []contestant, _ error) {
	selected, err := choose("-systems", b.systems, b.contestants(), func(c contestant) string { return c.name })
	if err != nil {
		return nil, err
	}
	for _, c := range selected {
		named := len(b.systems) > 0
		if c.name == "before" && b.before == "" {
			if named {
				return nil, errors.New("the system \"before\" requires -before")
			}
			continue
		}
		version, err := c.system.Version(ctx)
		if _, required := c.system.(systems.Trivet); err != nil && (required || named) {
			return nil, fmt.Errorf("%s: %w", c.name, err)
		} else if err != nil {
			log.Printf("skipping %s: %v", c.name, err)
			version = "not installed"
		} else {
			found = append(found, c)
		}
		b.report.Versions = append(b.report.Versions, c.title+": "+version)
	}
	return found, nil
}

// choose returns the items with the wanted names, or all if none is wanted.
func choose[T any](flag string, wanted []string, all []T, name func(T) string) (chosen []T, _ error) {
	var names []string
	for _, item := range all {
		if names = append(names, name(item)); len(wanted) == 0 || slices.Contains(wanted, name(item)) {
			chosen = append(chosen, item)
		}
	}
	for _, w := range wanted {
		if !slices.Contains(names, w) {
			return nil, fmt.Errorf("%s: unknown name %q; choose from %s", flag, w, strings.Join(names, ", "))
		}
	}
	return chosen, nil
}
