package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/redis/rueidis"

	"trivet/client"
)

// compareCalls measures further calls over TLS, with small and large documents.
func compareCalls(ctx context.Context, trivet *client.Client) {
	const callers, page = 16, 20
	ca, err := os.ReadFile(os.Getenv("REDIS_CA"))
	check(err)
	secure := &tls.Config{RootCAs: x509.NewCertPool()}
	secure.RootCAs.AppendCertsFromPEM(ca)
	redis, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: []string{"127.0.0.1:" + os.Getenv("REDIS_TLS_PORT")}, TLSConfig: secure, DisableCache: true, PipelineMultiplex: -1,
	})
	check(err)
	defer redis.Close()
	check(trivet.DeclareIndex(ctx, "go", client.IndexSpec{Prefix: "go/", Fields: []client.IndexField{{Field: "/caller", Type: client.IndexDecimal}}}))
	do := func(command rueidis.Completed) error { return redis.Do(ctx, command).Error() }

	var keys [callers][]string
	var documents [callers][]byte
	calls := []struct {
		name  string
		large bool // whether it is also measured with large documents
		pair
	}{
		{"touch", false, pair{
			func(c int) error { return errorOf(trivet.Touch(ctx, keys[c][0])) },
			func(c int) error { return do(redis.B().Expire().Key(keys[c][0]).Seconds(3600).Build()) },
		}},
		{"enqueue", false, pair{
			func(c int) error { return errorOf(trivet.Queue("go").Enqueue(ctx, documents[c])) },
			func(c int) error {
				return do(redis.B().Lpush().Key("go").Element(rueidis.BinaryString(documents[c])).Build())
			},
		}},
		{"lock", false, pair{
			func(c int) error {
				lock, err := trivet.Lock(ctx, fmt.Sprint("go-", c))
				check(err)
				return lock.Unlock(ctx)
			},
			func(c int) error {
				name := fmt.Sprint("go-lock/", c)
				return errors.Join(do(redis.B().Set().Key(name).Value("1").Nx().ExSeconds(10).Build()), do(redis.B().Del().Key(name).Build()))
			},
		}},
		{"get", true, pair{
			func(c int) error { return errorOf(trivet.Get(ctx, keys[c][0])) },
			func(c int) error { return do(redis.B().Get().Key(keys[c][0]).Build()) },
		}},
		{"put", true, pair{
			func(c int) error { return errorOf(trivet.Put(ctx, keys[c][0], documents[c])) },
			func(c int) error {
				return do(redis.B().Set().Key(keys[c][0]).Value(rueidis.BinaryString(documents[c])).Build())
			},
		}},
		{"list", true, pair{
			func(c int) error {
				for _, err := range trivet.List(ctx, client.Prefix(fmt.Sprintf("go/%d/", c))) {
					check(err)
				}
				return nil
			},
			func(c int) error { return do(redis.B().Mget().Key(keys[c]...).Build()) },
		}},
		{"query", true, pair{
			func(c int) error { return errorOf(trivet.QueryPage(ctx, "go", client.Query{Equal: []any{c}})) },
			func(c int) error {
				found, err := redis.Do(ctx, redis.B().Zrange().Key(fmt.Sprint("go-index/", c)).Min("0").Max("-1").Build()).AsStrSlice()
				check(err)
				return do(redis.B().Mget().Key(found...).Build())
			},
		}},
		{"transaction", true, pair{
			func(c int) error {
				return errorOf(trivet.Update(ctx, func(tx *client.Tx) error {
					item, err := tx.Get(keys[c][0])
					check(err)
					return tx.Put(keys[c][0], item.Value)
				}))
			},
			func(c int) error {
				return redis.Dedicated(func(own rueidis.DedicatedClient) error {
					text, err := own.DoMulti(ctx, own.B().Watch().Key(keys[c][0]).Build(), own.B().Get().Key(keys[c][0]).Build())[1].ToString()
					check(err)
					return own.DoMulti(ctx, own.B().Multi().Build(), own.B().Set().Key(keys[c][0]).Value(text).Build(), own.B().Exec().Build())[2].Error()
				})
			},
		}},
	}
	for _, size := range []struct {
		name  string
		bytes int
	}{{"100 B", 100}, {"100 KB", 100_000}} {
		for c := range callers {
			keys[c], documents[c] = nil, fmt.Appendf(nil, `{"name":%q,"caller":%d}`, strings.Repeat("x", size.bytes-25), c)
			for i := range page {
				key := fmt.Sprintf("go/%d/%d", c, i)
				keys[c] = append(keys[c], key)
				check(errors.Join(errorOf(trivet.Put(ctx, key, documents[c], client.WithTTL(time.Hour))),
					do(redis.B().Set().Key(key).Value(rueidis.BinaryString(documents[c])).Build()),
					do(redis.B().Zadd().Key(fmt.Sprint("go-index/", c)).ScoreMember().ScoreMember(0, key).Build())))
			}
		}
		for _, call := range calls {
			if call.large || size.bytes == 100 {
				compare(call.name+", "+size.name, callers, 300*time.Millisecond, call.pair)
			}
		}
	}
}

func errorOf[T any](_ T, err error) error { return err }
