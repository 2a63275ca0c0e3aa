package client_test

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// openLogged opens a client, and returns a function that lists the warnings that it has logged.
func openLogged(t *testing.T, cluster *trivettest.Cluster) (*client.Client, func() []string) {
	records := make(logRecords, 100)
	cfg := cluster.Config()
	cfg.Logger = slog.New(slog.NewTextHandler(records, &slog.HandlerOptions{Level: slog.LevelWarn}))
	var warnings []string
	return open(t, cfg), func() []string {
		for len(records) > 0 {
			warnings = append(warnings, strings.ReplaceAll(<-records, `\"`, `"`))
		}
		return warnings
	}
}

// logRecords receives one string for each record of a slog.TextHandler.
type logRecords chan string

func (r logRecords) Write(record []byte) (int, error) {
	r <- string(record)
	return len(record), nil
}

func TestTTLWithoutAUnitIsAcceptedAndLoggedOnce(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, setup *client.Client) {
		ctx := t.Context()
		errOf := func(_ any, err error) error { return err }
		for name, call := range map[string]func(c *client.Client, ttl time.Duration) error{
			"Put": func(c *client.Client, ttl time.Duration) error {
				return errOf(c.Put(ctx, "k", nil, client.WithTTL(ttl)))
			},
			"Put with an idempotency key": func(c *client.Client, ttl time.Duration) error {
				return errOf(c.Put(ctx, "k", nil, client.WithTTL(ttl), client.WithIdempotencyKey(strconv.Itoa(int(ttl)))))
			},
			"Increment": func(c *client.Client, ttl time.Duration) error {
				return errOf(c.Increment(ctx, "n", 1, client.WithTTL(ttl)))
			},
			"TouchFor": func(c *client.Client, ttl time.Duration) error {
				mustPut(t, setup, "k", "")
				return errOf(c.TouchFor(ctx, "k", ttl))
			},
			"nested Txn": func(c *client.Client, ttl time.Duration) error {
				return errOf(c.Txn().Then(client.OpTxn(c.Txn().Else(client.OpPut("k", nil, client.WithTTL(ttl))))).Commit(ctx))
			},
			"Update": func(c *client.Client, ttl time.Duration) error {
				return errOf(c.Update(ctx, func(tx *client.Tx) error {
					tx.Put("k", nil, client.WithTTL(ttl))
					return nil
				}))
			},
			"LeaseGrant": func(c *client.Client, ttl time.Duration) error { return errOf(c.LeaseGrant(ctx, ttl)) },
			"Lock": func(c *client.Client, ttl time.Duration) error {
				lock, err := c.Lock(ctx, "l", client.WithTTL(ttl))
				require.NoError(t, err)
				return lock.Unlock(ctx)
			},
			"Visibility": func(c *client.Client, ttl time.Duration) error {
				require.NoError(t, errOf(c.Queue("q").Enqueue(ctx, nil)))
				job, err := c.Queue("q").Receive(ctx, client.Visibility(ttl))
				require.NoError(t, err)
				return job.Done(ctx)
			},
		} {
			c, warnings := openLogged(t, cluster)
			require.NoError(t, call(c, time.Millisecond), name)
			require.NoError(t, call(c, time.Minute), name)
			require.Empty(t, warnings(), name)
			require.NoError(t, call(c, 30), name)
			require.NoError(t, call(c, 3600), name)
			require.Len(t, warnings(), 1, name)
			require.Regexp(t, `time\.Second.* ttl=30ns`, warnings()[0], name)
		}
	})
}

func TestIndexThatSkipsEveryDocumentSaysWhy(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, _ *client.Client) {
		const fix = "drop the index and create it with the type decimal"
		ctx, spec := t.Context(), client.IndexSpec{Prefix: "seats/", Fields: []client.IndexField{{Field: "/row"}}}
		c, warnings := openLogged(t, cluster)
		create := func() {
			_, err := c.CreateIndex(ctx, "row", spec)
			require.NoError(t, err)
		}
		queryError := func() string {
			_, err := c.QueryPage(ctx, "row", client.Query{Equal: []any{7}})
			return requireError(t, err, client.NotApplied, client.ErrBadRequest).Detail
		}

		create()
		require.Empty(t, warnings(), "there are no documents yet")
		require.Contains(t, queryError(), fix)

		mustPut(t, c, "seats/1", `{"row":7}`)
		require.Regexp(t, `skips every document.*"/row".*is a number.*`+fix, queryError())
		create()
		require.Len(t, warnings(), 1)
		require.Regexp(t, `index=row .*"/row".*is a number.*`+fix, warnings()[0])

		mustPut(t, c, "seats/2", `{"row":"A"}`)
		create()
		require.Len(t, warnings(), 1, "the index has an entry")
		require.Equal(t, `the value for field "/row" must be a string`, queryError())
	})
}
