package benchcmd

import (
	"context"
	crand "crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/histogram"
	"trivet/internal/units"
	"trivet/store"
)

// benchFlags holds the flags of bench.
type benchFlags struct {
	*connect.Flags
	read             *connect.ReadFlags
	clients, keys    int
	duration, warmup time.Duration
	mix              mix
	valueBytes       units.Size
	prefix           string
	plain, http1     bool
	endpointsOnly    bool
}

// New returns the bench command.
func New() *cobra.Command {
	f := &benchFlags{valueBytes: 256}
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure a cluster's throughput and latency",
		Long: `Run a closed-loop benchmark: each of --clients sends one request at a time, for
random keys. The report shows throughput and client-side latency by request
type, and errors by code.

--mix is put, get, or the percentages of gets and puts, such as 90/10. If there
are gets, missing keys are written first. Requests use the Go client, which
batches concurrent calls. --plain sends individual HTTP requests over persistent
connections: HTTP/1.1, or HTTP/2 with TLS.

The keys remain under --prefix. Remove them with trivet delete --prefix bench/.

Ctrl-C stops early and prints the results so far.`,
		Example: `  trivet bench
  trivet bench --mix 90/10 --clients 256 --duration 30s
  trivet bench --mix get --consistency stale --json
  trivet bench --clients 1 --plain`,
		Args: cli.Takes(0, 0),
	}
	flags := cmd.Flags()
	flags.IntVar(&f.clients, "clients", 64, "number of concurrent requests")
	flags.DurationVar(&f.duration, "duration", 10*time.Second, "measurement time")
	flags.DurationVar(&f.warmup, "warmup", time.Second, "warm-up time before measuring")
	flags.Var(&f.mix, "mix", "request mix: put, get, or GETS/PUTS in percent")
	flags.Var(&f.valueBytes, "value-bytes", "value size")
	flags.IntVar(&f.keys, "keys", 100_000, "number of distinct keys")
	flags.StringVar(&f.prefix, "prefix", "bench/", "key prefix")
	flags.BoolVar(&f.plain, "plain", false, "send individual HTTP requests instead of using the Go client")
	flags.BoolVar(&f.http1, "http1", false, "with --plain: use HTTP/1.1 even with TLS, with one connection per client")
	flags.BoolVar(&f.endpointsOnly, "endpoints-only", false, "send requests only to --endpoints, without discovering other members")
	f.read = connect.AddReadFlags(cmd)
	f.Flags = connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
		options, err := f.options(cmd)
		if err != nil {
			return err
		}
		// The first Ctrl-C ends the run, but lets the requests in flight finish. A second one ends
		// the process.
		ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		context.AfterFunc(ctx, stop)
		c, _, end, err := f.Open(cmd, !f.endpointsOnly)
		if err != nil {
			return err
		}
		defer end()
		b := &bench{benchFlags: f, client: c, options: options}
		b.put = func(ctx context.Context, key string, value []byte) error {
			_, err := c.Put(ctx, key, value)
			return err
		}
		b.get = func(ctx context.Context, key string) error {
			_, err := c.Get(ctx, key, options...)
			return err
		}
		if f.plain {
			plain, err := newPlainLoad(ctx, f, c, cmd)
			if err != nil {
				return err
			}
			defer plain.close()
			b.put, b.get = plain.put, plain.get
		}
		if f.mix.getPercent > 0 {
			if err := b.load(ctx, cmd.ErrOrStderr()); err != nil {
				return err
			}
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "measuring for %v …\n", f.duration)
		r := b.run(ctx)
		if f.JSON {
			err = connect.NewJSON(cmd.OutOrStdout()).Encode(r)
		} else {
			err = r.print(cmd.OutOrStdout())
		}
		if err == nil && r.All.Ops == 0 && len(r.Errors) > 0 {
			return cli.Failf(cli.ExitUnserved, "%s: no request succeeded", slices.Sorted(maps.Keys(r.Errors))[0])
		}
		return err
	})
	return cmd
}

// options checks the flags and returns the options for gets.
func (f *benchFlags) options(cmd *cobra.Command) ([]client.GetOption, error) {
	switch {
	case f.clients < 1:
		return nil, cli.Failf(cli.ExitUsage, "--clients must be at least 1")
	case f.http1 && !f.plain:
		return nil, cli.Failf(cli.ExitUsage, "--http1 requires --plain")
	case f.keys < 1:
		return nil, cli.Failf(cli.ExitUsage, "--keys must be at least 1")
	case f.duration <= 0:
		return nil, cli.Failf(cli.ExitUsage, "--duration must be positive")
	case f.warmup < 0:
		return nil, cli.Failf(cli.ExitUsage, "--warmup is negative")
	case f.valueBytes > store.HardMaxValueBytes:
		return nil, cli.Failf(cli.ExitUsage, "--value-bytes must not exceed %v", units.Size(store.HardMaxValueBytes))
	}
	freshness, err := f.read.Freshness(cmd)
	if err != nil {
		return nil, err
	}
	var options []client.GetOption
	for _, o := range freshness {
		options = append(options, o)
	}
	return options, nil
}

// mix is a flag's value: the percentage of requests that are gets.
type mix struct{ getPercent int }

func (m *mix) String() string {
	switch m.getPercent {
	case 0:
		return "put"
	case 100:
		return "get"
	}
	return fmt.Sprintf("%d/%d", m.getPercent, 100-m.getPercent)
}

// Set implements pflag.Value.
func (m *mix) Set(text string) error {
	switch text {
	case "put":
		m.getPercent = 0
		return nil
	case "get":
		m.getPercent = 100
		return nil
	}
	gets, puts, _ := strings.Cut(text, "/")
	g, gerr := strconv.Atoi(gets)
	p, perr := strconv.Atoi(puts)
	if gerr != nil || perr != nil || g < 0 || p < 0 || g+p != 100 {
		return errors.New("must be put, get, or GETS/PUTS in percent, such as 90/10")
	}
	m.getPercent = g
	return nil
}

// Type implements pflag.Value.
func (m *mix) Type() string { return "mix" }

// bench is one run of the benchmark.
type bench struct {
	*benchFlags
	client  *client.Client
	options []client.GetOption
	// put and get send one request each.
	put func(ctx context.Context, key string, value []byte) error
	get func(ctx context.Context, key string) error
}

func (b *bench) key(i int) string { return fmt.Sprintf("%s%08d", b.prefix, i) }

// benchValues generates the values for one goroutine. Every value is random, because copies of one value would
// compress to almost nothing and make snapshots look cheaper than they are.
type benchValues struct {
	source *rand.ChaCha8
	size   int
}

func (b *bench) values() benchValues {
	var seed [32]byte
	crand.Read(seed[:]) // never fails
	return benchValues{source: rand.NewChaCha8(seed), size: int(b.valueBytes)}
}

// next returns a new value, reusing buf if it is large enough.
func (v benchValues) next(buf []byte) []byte {
	value := slices.Grow(buf[:0], v.size)[:v.size]
	_, _ = v.source.Read(value) // never fails
	return value
}

const (
	// loadOps and loadBytes limit the size of each transaction that bench.load sends.
	loadOps   = 500
	loadBytes = 1 << 20
	loaders   = 8
)

// load writes the keys, unless the prefix already has at least that many.
func (b *bench) load(ctx context.Context, progress io.Writer) error {
	count, err := b.client.Count(ctx, client.Prefix(b.prefix))
	if err != nil {
		return err
	}
	if count >= uint64(b.keys) {
		return nil
	}
	fmt.Fprintf(progress, "writing %d keys …\n", b.keys)
	step := min(loadOps, max(1, loadBytes/max(1, int(b.valueBytes))))
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var wg sync.WaitGroup
	for range loaders {
		wg.Go(func() {
			values := b.values()
			for ctx.Err() == nil {
				from := int(next.Add(int64(step))) - step
				if from >= b.keys {
					return
				}
				var ops []client.Op
				for i := from; i < min(from+step, b.keys); i++ {
					ops = append(ops, client.OpPut(b.key(i), values.next(nil)))
				}
				// An unknown outcome does not abort the benchmark.
				_, err := b.client.Txn().Then(ops...).Commit(ctx)
				if err != nil && !errors.Is(err, client.ErrUnknown) {
					cancel(err)
				}
			}
		})
	}
	wg.Wait()
	if failed := (*client.Error)(nil); ctx.Err() != nil && !errors.As(context.Cause(ctx), &failed) {
		return errors.New("interrupted while writing the keys")
	}
	return context.Cause(ctx)
}

// benchWorker holds the measurements of one client.
type benchWorker struct {
	puts, gets histogram.Histogram
	errors     map[string]uint64
}

// run runs the closed-loop clients until the duration has elapsed or ctx is done.
func (b *bench) run(ctx context.Context) benchResult {
	start := time.Now().Add(b.warmup)
	ctx, cancel := context.WithDeadline(ctx, start.Add(b.duration))
	defer cancel()
	workers := make([]*benchWorker, b.clients)
	var wg sync.WaitGroup
	for i := range workers {
		workers[i] = &benchWorker{errors: map[string]uint64{}}
		wg.Go(func() { b.work(ctx, workers[i], start) })
	}
	wg.Wait()
	// Requests in flight at the deadline are counted, so the measured time extends to the last response.
	measured := max(time.Since(start), 0)

	var all benchWorker
	all.errors = map[string]uint64{}
	for _, w := range workers {
		all.puts.Merge(&w.puts)
		all.gets.Merge(&w.gets)
		for code, n := range w.errors {
			all.errors[code] += n
		}
	}
	r := benchResult{
		DurationMS: measured.Milliseconds(), Clients: b.clients, Mix: b.mix.String(), ValueBytes: int64(b.valueBytes), Keys: b.keys,
		Errors: all.errors,
	}
	if b.mix.getPercent < 100 {
		r.Put = summarize(&all.puts, measured)
	}
	if b.mix.getPercent > 0 {
		r.Get = summarize(&all.gets, measured)
	}
	all.puts.Merge(&all.gets)
	r.All = *summarize(&all.puts, measured)
	return r
}

// work sends one client's requests until ctx is done. Requests that begin before start belong to the warm-up,
// and are not counted.
func (b *bench) work(ctx context.Context, w *benchWorker, start time.Time) {
	values := b.values()
	var value []byte
	for ctx.Err() == nil {
		key := b.key(rand.IntN(b.keys))
		var h *histogram.Histogram
		var began time.Time
		var err error
		// Ignore cancellation, so that the last request completes. --timeout still bounds it.
		if rand.IntN(100) < b.mix.getPercent {
			h, began = &w.gets, time.Now()
			err = b.get(context.WithoutCancel(ctx), key)
		} else {
			value = values.next(value) // generated before the latency is measured
			h, began = &w.puts, time.Now()
			if err = b.put(context.WithoutCancel(ctx), key, value); err != nil {
				value = nil // do not reuse the buffer: net/http may still be sending it
			}
		}
		took := time.Since(began)
		switch failed := (*client.Error)(nil); {
		case began.Before(start):
		case err == nil:
			h.Add(took)
		case errors.As(err, &failed):
			w.errors[failed.Code]++
		default:
			w.errors["other"]++
		}
	}
}

// benchResult is the output of bench.
type benchResult struct {
	DurationMS int64             `json:"duration_ms"`
	Clients    int               `json:"clients"`
	Mix        string            `json:"mix"`
	ValueBytes int64             `json:"value_bytes"`
	Keys       int               `json:"keys"`
	Put        *benchLatency     `json:"put,omitempty"`
	Get        *benchLatency     `json:"get,omitempty"`
	All        benchLatency      `json:"all"`
	Errors     map[string]uint64 `json:"errors"` // by code
}

// benchLatency has the throughput and the latencies of one kind of request.
type benchLatency struct {
	Ops          uint64  `json:"ops"`
	OpsPerSecond float64 `json:"ops_per_second"`
	MeanUS       int64   `json:"mean_us"`
	P50US        int64   `json:"p50_us"`
	P95US        int64   `json:"p95_us"`
	P99US        int64   `json:"p99_us"`
	MaxUS        int64   `json:"max_us"`
}

func summarize(h *histogram.Histogram, measured time.Duration) *benchLatency {
	l := &benchLatency{
		Ops:    h.Count,
		MeanUS: h.Mean().Microseconds(),
		P50US:  h.Quantile(0.50).Microseconds(),
		P95US:  h.Quantile(0.95).Microseconds(),
		P99US:  h.Quantile(0.99).Microseconds(),
		MaxUS:  h.Max.Microseconds(),
	}
	if measured > 0 {
		l.OpsPerSecond = float64(h.Count) / measured.Seconds()
	}
	return l
}

func (r benchResult) print(out io.Writer) error {
	fmt.Fprintf(out, "%.1f s, %d clients, %d keys, values of %v\n\n", float64(r.DurationMS)/1000, r.Clients, r.Keys, units.Size(r.ValueBytes))
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(table, "\tOPS\tOPS/S\tP50\tP95\tP99\tMAX\t")
	line := func(name string, l *benchLatency) {
		fmt.Fprintf(table, "%s\t%d\t%.0f\t", name, l.Ops, l.OpsPerSecond)
		for _, us := range []int64{l.P50US, l.P95US, l.P99US, l.MaxUS} {
			fmt.Fprintf(table, "%.2fms\t", float64(us)/1000)
		}
		fmt.Fprintln(table)
	}
	if r.Put != nil {
		line("put", r.Put)
	}
	if r.Get != nil {
		line("get", r.Get)
	}
	if r.Put != nil && r.Get != nil {
		line("all", &r.All)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	var err error
	for _, code := range slices.Sorted(maps.Keys(r.Errors)) {
		_, err = fmt.Fprintf(out, "errors: %d %s\n", r.Errors[code], code)
	}
	return err
}
