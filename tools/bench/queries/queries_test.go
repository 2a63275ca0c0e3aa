// Package queries tests that index queries agree with PostgreSQL.
package queries

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"trivet/bench/internal/systems"
	"trivet/client"
)

// column is an indexed field, its SQL expression and type, and the values that documents and queries use.
type column struct {
	client.IndexField
	sql, cast string
	values    []any
}

var (
	author = column{client.IndexField{Field: "/author", FoldASCII: true}, "lower(doc->>'author')", "lower('%v')", []any{"ann", "Ann", "anna", "", "Åsa", "bob"}}
	price  = column{client.IndexField{Field: "/price", Type: client.IndexDecimal, Default: 10}, "coalesce(doc->>'price', '10')::numeric", "'%v'::numeric",
		[]any{-1.5, 0, 9.99, "10.0", json.Number("1e1"), int64(1 << 53), int64(1<<53 + 1)}}
	hidden = column{client.IndexField{Field: "/hidden", Type: client.IndexBoolean, Default: false}, "coalesce(doc->>'hidden', 'f')::boolean", "%v", []any{false, true}}
	at     = column{client.IndexField{Field: "/at", Type: client.IndexTime}, "(doc->>'at')::timestamptz", "'%v'::timestamptz",
		[]any{"2030-01-02T00:00:00Z", "2030-01-01T19:00:00-05:00", "2030-01-02T00:30:00+01:00", "2030-01-02T00:00:00.001Z", "1969-07-20T20:17:00Z"}}
	tags = column{client.IndexField{Field: "/tags", Each: true, Default: "none"}, `coalesce(nullif(doc->'tags', 'null'), '["none"]')`, "'%v'", []any{"go", "golang", "sql", "none"}}

	indexes = [][]column{{author, at}, {hidden, price, author, at}, {tags, author, price}, {hidden, tags, at}, {at, price}}
)

func (c column) random(r *rand.Rand) any { return c.values[r.IntN(len(c.values))] }

func (c column) is(operator string, value any) string {
	if c.Each {
		operator = "?"
	}
	return c.sql + " " + operator + " " + fmt.Sprintf(c.cast, value)
}

func randomDocument(r *rand.Rand) []byte {
	doc := map[string]any{"pad": strings.Repeat("x", r.IntN(1500))}
	for _, c := range []column{author, price, hidden, at, tags} {
		switch name, n := c.Field[1:], r.IntN(10); {
		case n == 0:
		case n == 1:
			doc[name] = nil
		case c.Each:
			doc[name] = []any{c.random(r), c.random(r), c.random(r)}[:r.IntN(4)]
		default:
			doc[name] = c.random(r)
		}
	}
	text, _ := json.Marshal(doc) // cannot fail
	return text
}

// randomQuery returns a query with its SQL condition and order.
func randomQuery(r *rand.Rand, columns []column) (q client.Query, where, order string) {
	q, where = client.Query{Count: true, Reverse: r.IntN(2) == 0, Offset: r.IntN(1 << r.IntN(8)), Limit: 5 + r.IntN(100)}, "true"
	for ; slices.ContainsFunc(columns, func(c column) bool { return c.Each }) || len(columns) > 0 && r.IntN(3) == 0; columns = columns[1:] {
		value := columns[0].random(r)
		q.Equal, where = append(q.Equal, value), where+" AND "+columns[0].is("=", value)
	}
	if len(columns) > 0 && r.IntN(2) == 0 {
		var in []any
		where += " AND (false"
		for range r.IntN(6) {
			value := columns[0].random(r)
			in, where = append(in, value), where+" OR "+columns[0].is("=", value)
		}
		q.In, columns, where = client.AnyOf(in), columns[1:], where+")"
	}
	bound := func(operator string) any {
		if len(columns) == 0 || r.IntN(3) > 0 {
			return nil
		}
		value := columns[0].random(r)
		if columns[0].Type == client.IndexTime && r.IntN(2) == 0 {
			value = value.(string)[:len("2030-01-02")]
		}
		where += " AND " + columns[0].is(operator, value)
		return value
	}
	if r.IntN(2) == 0 {
		q.Start = bound(">=")
	} else {
		q.StartAfter = bound(">")
	}
	if r.IntN(2) == 0 {
		q.End = bound("<")
	} else {
		q.EndAt = bound("<=")
	}
	if len(columns) > 0 && columns[0].Type == "" && r.IntN(2) == 0 {
		text := []rune(columns[0].random(r).(string))
		q.Prefix = string(text[:r.IntN(len(text)+1)])
		if q.Prefix != "" {
			where += " AND " + columns[0].is("^@", q.Prefix)
		}
	}
	direction := " ASC"
	if q.Reverse {
		direction = " DESC"
	}
	for _, c := range columns {
		where, order = where+" AND "+c.sql+" IS NOT NULL", order+c.sql+direction+", "
	}
	return q, where, order + "key" + direction
}

func start(t *testing.T, system systems.System) []string {
	dir, err := os.MkdirTemp("", "trivet-queries") // PostgreSQL's user may not reach t.TempDir
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	cluster, err := system.Start(t.Context(), systems.Env{Dir: dir})
	require.NoError(t, err)
	t.Cleanup(cluster.Close)
	return cluster.Endpoints()
}

// TestRandomQueriesAgreeWithPostgreSQL needs bin/trivet.
func TestRandomQueriesAgreeWithPostgreSQL(t *testing.T) {
	ctx, r := t.Context(), rand.New(rand.NewPCG(1, 2))
	if _, err := (systems.Postgres{}).Version(ctx); err != nil {
		t.Skip("PostgreSQL is not installed")
	}
	db, err := pgx.Connect(ctx, start(t, systems.Postgres{})[0])
	require.NoError(t, err)
	defer db.Close(ctx)
	exec := func(sql string, args ...any) {
		_, err := db.Exec(ctx, sql, args...)
		require.NoError(t, err)
	}
	exec("SET timezone = 'UTC'; CREATE UNLOGGED TABLE docs (key text PRIMARY KEY, doc jsonb)")
	c, err := client.Open(ctx, client.Config{Endpoints: start(t, systems.Trivet{Binary: "../../../bin/trivet"})})
	require.NoError(t, err)
	defer c.Close()

	const rounds, queries = 10, 30
	nonempty := 0
	for range rounds {
		var ops []client.Op
		for _, n := range r.Perm(600)[:200] {
			key, doc := fmt.Sprint("d/", n), randomDocument(r)
			exec("DELETE FROM docs WHERE key = $1", key)
			if r.IntN(5) == 0 {
				ops = append(ops, client.OpDelete(key))
			} else {
				ops = append(ops, client.OpPut(key, doc))
				exec("INSERT INTO docs VALUES ($1, $2)", key, doc)
			}
		}
		_, err := c.Txn().Then(ops...).Commit(ctx)
		require.NoError(t, err)
		for i, columns := range indexes {
			name, spec := fmt.Sprint(i), client.IndexSpec{Prefix: "d/", Lenient: i%2 == 1}
			for _, c := range columns {
				spec.Fields = append(spec.Fields, c.IndexField)
			}
			_, err := c.CreateIndex(ctx, name, spec)
			require.NoError(t, err)
			for range queries {
				q, where, order := randomQuery(r, columns)
				sql := fmt.Sprintf("SELECT count(*), array(SELECT key FROM docs WHERE %s ORDER BY %s OFFSET %d) FROM docs WHERE %[1]s", where, order, q.Offset)
				count, want, got := uint64(0), []string{}, []string{}
				require.NoError(t, db.QueryRow(ctx, sql).Scan(&count, &want), sql)
				for more := true; more; more = q.After != "" {
					page, err := c.QueryPage(ctx, name, q)
					require.NoError(t, err, sql)
					require.Equal(t, count, page.Count, sql)
					for _, item := range page.Items {
						got = append(got, item.Key)
					}
					q.After, q.Offset = page.Next, 0
				}
				require.Equal(t, want, got, sql)
				nonempty += min(len(got), 1)
			}
		}
	}
	require.Greater(t, nonempty, rounds*queries*len(indexes)/2)
}
