// Command rates prints table rows of the Go client's calls per second beside those of rueidis.
// `make sdk-check ARGS=bench-rates` starts the servers, as does bench-calls for the argument "calls".
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"

	"trivet/client"
)

const (
	rounds = 3
	keys   = 2000
)

func main() {
	ctx := context.Background()
	cfg, err := client.ConfigFromEnv()
	check(err)
	trivet, err := client.Open(ctx, cfg)
	check(err)
	defer trivet.Close()
	if slices.Contains(os.Args, "calls") {
		compareCalls(ctx, trivet)
	} else {
		compareRates(ctx, trivet)
	}
}

// compareRates measures small gets and puts.
func compareRates(ctx context.Context, trivet *client.Client) {
	value := bytes.Repeat([]byte("x"), 220)
	redis, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{"127.0.0.1:" + os.Getenv("REDIS_PORT")}, DisableCache: true, PipelineMultiplex: -1})
	check(err)
	defer redis.Close()

	get := [2]func(string) error{
		func(key string) error { _, err := trivet.Get(ctx, key); return err },
		func(key string) error { return redis.Do(ctx, redis.B().Get().Key(key).Build()).Error() },
	}
	put := [2]func(string) error{
		func(key string) error { _, err := trivet.Put(ctx, key, value); return err },
		func(key string) error {
			return redis.Do(ctx, redis.B().Set().Key(key).Value(rueidis.BinaryString(value)).Build()).Error()
		},
	}
	for i := range keys {
		check(errors.Join(put[0](fmt.Sprint("go/", i)), put[1](fmt.Sprint("go/", i))))
	}
	for _, callers := range []int{64, 1} {
		compare("get", callers, time.Second, pair{ofRandomKey(get[0]), ofRandomKey(get[1])})
		compare("put", callers, time.Second, pair{ofRandomKey(put[0]), ofRandomKey(put[1])})
	}
}

func ofRandomKey(call func(key string) error) func(int) error {
	return func(int) error { return call(fmt.Sprint("go/", rand.IntN(keys))) }
}

// pair is a call of Trivet, and its equivalent in Redis.
type pair [2]func(caller int) error

// compare lets Trivet and Redis take turns, so that other load affects both alike. The median leaves out the warm-up.
func compare(name string, callers int, round time.Duration, systems pair) {
	var rates [2][]float64
	for range rounds {
		for i, call := range systems {
			rates[i] = append(rates[i], rate(callers, round, call))
			slices.Sort(rates[i])
		}
	}
	ours, theirs := rates[0][rounds/2], rates[1][rounds/2]
	fmt.Printf("| Go | %s | %d | %.0f | %.0f | %.2f |\n", name, callers, ours, theirs, ours/theirs)
}

func rate(callers int, round time.Duration, call func(caller int) error) float64 {
	var calls atomic.Int64
	var running sync.WaitGroup
	began := time.Now()
	for caller := range callers {
		running.Go(func() {
			for ; time.Since(began) < round; calls.Add(1) {
				check(call(caller))
			}
		})
	}
	running.Wait()
	return float64(calls.Load()) / time.Since(began).Seconds()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
