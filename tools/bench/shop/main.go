// Command shop compares Trivet with PostgreSQL on a shop's workloads: purchases of one item, jobs,
// indexed inserts and queries, an index build, and a database of a million orders. It prints Markdown tables.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"trivet/bench/internal/orders"
	"trivet/bench/internal/shop"
	"trivet/bench/internal/systems"
)

var (
	binary = flag.String("trivet", "../../bin/trivet", "path of the trivet binary")
	small  = flag.Int("small", 100_000, "orders and jobs in the first part")
	large  = flag.Int("large", 1_000_000, "orders and jobs in the second part; 0 skips it")
	turns  = flag.Int("turns", 6, "turns per system and workload")
	turn   = flag.Duration("turn", 500*time.Millisecond, "length of a turn")
	rows   = flag.String("rows", "", "regular expression that selects from query, job, insert, purchase, backfill and orders")
	pprof  = flag.Bool("pprof", false, "log the URLs of the members' CPU profiles")

	orderCount = flag.Int("orders", 1_000_000, "documents in the orders workload")
	orderTurn  = flag.Duration("orders-turn", 30*time.Second, "length of a turn in the orders workload")
	orderFile  = flag.String("write-orders", "", "only write the orders to this file, as JSON Lines")
	single     = flag.Bool("single", false, "run only the orders workload, on one Trivet member")
	secure     = flag.Bool("tls", false, "use TLS and authentication in the orders workload")
	serveFlags = flag.String("serve", "", "more flags for trivet serve in the orders workload, such as --quota=8GiB")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	selected, err := regexp.Compile(*rows)
	if err != nil {
		return fmt.Errorf("-rows: %w", err)
	}
	if *small < shop.OrdersPerCustomer || *large != 0 && *large <= *small || *turns < 1 || *turn <= 0 {
		return errors.New("-small must be at least 100, -large must be 0 or above -small, and -turns and -turn must be positive")
	}
	if *orderCount < orders.PerCustomer || *orderTurn <= 0 {
		return fmt.Errorf("-orders must be at least %d, and -orders-turn must be positive", orders.PerCustomer)
	}
	if *single && *secure {
		return errors.New("-single and -tls cannot be combined")
	}
	if *orderFile != "" {
		return orders.WriteFile(*orderFile, *orderCount)
	}
	dir, err := os.MkdirTemp("", "trivet-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil { // PostgreSQL may run as another user
		return err
	}
	ofShop := selected.MatchString("backfill") || slices.ContainsFunc(workloads, func(w workload) bool { return selected.MatchString(w.name) })
	ofOrders := *single || selected.MatchString("orders")
	if !ofShop && !ofOrders {
		return errors.New("-rows selects no workload")
	}
	if ofShop && !*single {
		if err := runShop(ctx, dir, selected); err != nil || !ofOrders {
			return err
		}
	}
	trivet := systems.Trivet{Binary: *binary, Single: *single, Flags: strings.Fields(*serveFlags)}
	return ordersBench{trivet, *orderCount, *orderTurn, *secure}.run(ctx, dir, os.Stdout)
}

func runShop(ctx context.Context, dir string, selected *regexp.Regexp) error {
	var pair []*contestant
	for _, s := range []struct {
		name string
		systems.System
	}{{"trivet", systems.Trivet{Binary: *binary}}, {"postgres", systems.Postgres{}}} {
		version, err := s.Version(ctx)
		if err != nil {
			return err
		}
		log.Println(s.name, version)
		c, env := &contestant{name: s.name}, systems.Env{Dir: filepath.Join(dir, s.name)}
		if err := os.Mkdir(env.Dir, 0o755); err != nil {
			return err
		}
		if c.cluster, err = s.Start(ctx, env); err != nil {
			return err
		}
		defer c.cluster.Close()
		if c.Shop, err = shop.Open(ctx, c.cluster.Endpoints(), clients, connectionsPerClient); err != nil {
			return err
		}
		defer c.Close()
		pair = append(pair, c)
	}
	if *pprof {
		log.Println(systems.ProfileURLs(pair[0].cluster))
	}
	return measure(ctx, pair, selected)
}

func measure(ctx context.Context, pair []*contestant, selected *regexp.Regexp) error {
	fmt.Println("| Workload | Size | Callers | Trivet ops/s | PostgreSQL ops/s | Ratio (range of turns) | Trivet CPU µs | PostgreSQL CPU µs |")
	fmt.Println("| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: |")
	for _, size := range []int{*small, *large} {
		if size == 0 {
			continue
		}
		if err := grow(ctx, pair, size); err != nil {
			return err
		}
		for _, w := range workloads {
			if selected.MatchString(w.name) && (w.scaled || size == *small) {
				if err := compare(ctx, pair, w, *turns, *turn); err != nil {
					return fmt.Errorf("%s: %w", w.name, err)
				}
			}
		}
	}
	for _, c := range pair {
		if err := c.CheckStock(ctx); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	if !selected.MatchString("backfill") {
		return nil
	}
	fmt.Println("\n| Backfill | Duration | Insert p99 before | Insert p99 during | Slowest insert during |")
	fmt.Println("| --- | ---: | ---: | ---: | ---: |")
	for _, c := range pair {
		if err := c.backfill(ctx, time.Duration(*turns)**turn); err != nil {
			return err
		}
	}
	return nil
}
