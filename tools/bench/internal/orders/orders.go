// Package orders implements a service's database on Trivet and on PostgreSQL: JSON documents of about
// 320 bytes, with a unique index on a reference and an index on customer and time.
package orders

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
)

const (
	// PerCustomer is the average number of orders of a customer.
	PerCustomer = 50
	// pageSize is the number of orders that a query returns.
	pageSize = 20
)

// A Database holds the orders in one system.
type Database interface {
	// CreateSchema declares the two indexes.
	CreateSchema(ctx context.Context) error
	// Import loads a file from WriteFile with the system's bulk loader.
	Import(ctx context.Context, path string) error
	// Prepare does or starts the maintenance that follows an import, and returns the number of orders.
	Prepare(ctx context.Context) (int, error)
	// BuildIndex adds a third index without blocking writes, and waits until it is ready.
	BuildIndex(ctx context.Context) error
	// Background reports the work that the leader or primary has completed by itself.
	Background(ctx context.Context) (Background, error)
	// Connect opens a connection to the leader or primary.
	Connect(ctx context.Context) (Conn, error)
}

// Background counts garbage collections and snapshots, or autovacuums and checkpoints.
type Background struct{ Collections, Snapshots int }

// A Conn is one caller's connection. Its methods fail if they find nothing, and decode no document.
type Conn interface {
	Get(ctx context.Context, id int) error
	// Patch changes a field that is not indexed.
	Patch(ctx context.Context, id int) error
	// Query reads a customer's newest orders.
	Query(ctx context.Context, customer int) error
	Close()
}

var errNotFound = errors.New("no order was found")

// WriteFile writes n orders as JSON Lines, the same in every run. n must be at least PerCustomer.
func WriteFile(path string, n int) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	random, words := rand.New(rand.NewPCG(1, 1)), make([]string, 3000)
	for i := range words {
		for range 3 + random.IntN(7) {
			words[i] += string("etaoinshrdlu"[random.IntN(12)])
		}
	}
	word := func() string { return words[random.IntN(len(words))] }
	out := bufio.NewWriterSize(file, 1<<20)
	for i := range n {
		fmt.Fprintf(out, `{"id":%d,"ref":"%016x%016x","customer":"c%d","status":"%s","created":"2026-%02d-%02dT%02d:%02d:00Z","cents":%d,"currency":"EUR",`,
			i, random.Uint64(), random.Uint64(), random.IntN(n/PerCustomer), []string{"paid", "shipped", "new"}[random.IntN(3)],
			i%12+1, i%28+1, i%24, i%60, random.IntN(99999))
		fmt.Fprintf(out, `"address":{"street":"%s","city":"%s","zip":"%05d"},"items":[{"sku":"s%d","quantity":%d}],"note":"%s`,
			word(), word(), i%99999, i%5000, i%4+1, word())
		for range 7 {
			fmt.Fprint(out, " ", word())
		}
		fmt.Fprintln(out, `"}`)
	}
	return errors.Join(out.Flush(), file.Close())
}
