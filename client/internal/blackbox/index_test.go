package blackbox

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

func TestAUniqueIndexIsCreatedEnforcedAndDropped(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		ctx := t.Context()
		spec := client.IndexSpec{Prefix: "users/", Unique: true, Fields: []client.IndexField{{Field: "/email", Type: client.IndexText, FoldASCII: true}}}
		mustPut(t, c, "users/1", `{"email":"ann@example.com"}`)
		mustPut(t, c, "users/2", `{"email":"ANN@example.com"}`)
		info, err := c.CreateIndex(ctx, "email", spec)
		requireError(t, err, client.NotApplied, client.ErrIndexFailed)
		require.NotEmpty(t, info.Failure)
		report, err := c.IndexReport(ctx, "email", 0)
		require.NoError(t, err)
		require.Equal(t, []client.DuplicateGroup{{Keys: []string{"users/1", "users/2"}, Count: 2}}, report.Duplicates)
		_, err = c.IndexReport(ctx, "missing", 0)
		requireError(t, err, client.NotApplied, client.ErrIndexNotFound)
		_, err = c.QueryPage(ctx, "email", client.Query{})
		requireError(t, err, client.NotApplied, client.ErrIndexNotReady)
		for _, existed := range []bool{true, false} {
			dropped, err := c.DropIndex(ctx, "email")
			require.NoError(t, err)
			require.Equal(t, existed, dropped)
		}
		_, err = c.Index(ctx, "email")
		requireError(t, err, client.NotApplied, client.ErrIndexNotFound)
		_, err = c.QueryPage(ctx, "email", client.Query{})
		requireError(t, err, client.NotApplied, client.ErrIndexNotFound)

		mustPut(t, c, "users/2", `{}`)
		for range 2 {
			info, err = c.CreateIndex(ctx, "email", spec)
			require.NoError(t, err)
			require.Equal(t, client.IndexInfo{Name: "email", IndexSpec: spec, State: client.IndexReady, Entries: 1, Documents: 1, Total: 2, Bytes: info.Bytes}, info)
		}
		list, err := c.Indexes(ctx)
		require.NoError(t, err)
		require.Equal(t, []client.IndexInfo{info}, list)
		spec.Unique = false
		requireError(t, c.DeclareIndex(ctx, "email", spec), client.NotApplied, client.ErrIndexConflict)

		for _, opts := range [][]client.PutOption{nil, {client.WithIdempotencyKey("as-json")}} {
			_, err = c.Put(ctx, "users/3", []byte(`{"email":"Ann@example.com"}`), opts...)
			require.Equal(t, "email", requireError(t, err, client.NotApplied, client.ErrNotUnique).Index)
		}
		_, err = c.Put(ctx, "users/3", []byte(`{"email":7}`))
		requireError(t, err, client.NotApplied, client.ErrNotIndexable)
	})
}

func TestStrictIndexRejectsWrongTypesAndIsQueriedByPrefix(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		ctx, spec := t.Context(), client.IndexSpec{Prefix: "u/", Strict: true, Fields: []client.IndexField{{Field: "/name", Type: client.IndexText}}}
		info, err := c.CreateIndex(ctx, "name", spec)
		require.NoError(t, err)
		require.Equal(t, spec, info.IndexSpec)
		mustPut(t, c, "u/1", `{"name":"Åsa"}`)
		mustPut(t, c, "u/2", `{"name":"Ann"}`)
		_, err = c.Put(ctx, "u/1", []byte(`{"name":7}`))
		require.Equal(t, "name", requireError(t, err, client.NotApplied, client.ErrNotIndexable).Index)
		require.Equal(t, []string{"u/1"}, listedKeys(t, c.Query(ctx, "name", client.Query{Prefix: "Å"})))
		_, err = c.QueryPage(ctx, "name", client.Query{Prefix: "Å"[:1]})
		requireError(t, err, client.NotApplied, client.ErrBadRequest)
	})
}

func TestIndexQueryPaginatesAndHonorsBoundsOffsetAndOrder(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		ctx, keys := t.Context(), fillDocuments(t, c, 1100)
		_, err := c.CreateIndex(ctx, "n", client.IndexSpec{Prefix: "d/", Fields: []client.IndexField{{Field: "/n", Type: client.IndexDecimal}}})
		require.NoError(t, err)
		require.Equal(t, keys, listedKeys(t, c.Query(ctx, "n", client.Query{})))
		require.Equal(t, keys[5:], listedKeys(t, c.Query(ctx, "n", client.Query{Offset: 5})))
		require.Equal(t, keys[3:5], listedKeys(t, c.Query(ctx, "n", client.Query{In: client.AnyOf([]int{4, 3})})))
		require.Empty(t, listedKeys(t, c.Query(ctx, "n", client.Query{In: client.AnyOf[int](nil)})))
		require.Equal(t, keys[:1], listedKeys(t, c.Query(ctx, "n", client.Query{Start: 0, End: 0.5})))
		require.Equal(t, []string{keys[8], keys[7]}, listedKeys(t, c.Query(ctx, "n", client.Query{End: 9, Reverse: true, Limit: 2})))
		require.Equal(t, keys[1:3], listedKeys(t, c.Query(ctx, "n", client.Query{StartAfter: 0, EndAt: new(2)})))
		require.Equal(t, keys[:1], listedKeys(t, c.Query(ctx, "n", client.Query{Start: (*time.Time)(nil), End: 1, EndAt: (*int)(nil)})))

		docs, q := client.JSON[struct{ N int }](c, "d/"), client.Query{Start: 1097, Limit: 2, Count: true}
		page, err := docs.QueryPage(ctx, "n", q)
		require.NoError(t, err)
		require.Len(t, page.Items, 2)
		q.After = page.Next
		page, err = docs.QueryPage(ctx, "n", q, client.MaxStaleness(time.Second))
		require.NoError(t, err)
		require.Equal(t, []client.Document[struct{ N int }]{{Key: "1099", Value: struct{ N int }{1099}, Item: mustGet(t, c, "d/1099")}}, page.Items)
		require.Empty(t, page.Next)
		require.EqualValues(t, 3, page.Count)

		_, err = client.JSON[struct{}](c, "other/").QueryPage(ctx, "n", q)
		requireError(t, err, client.NotApplied, client.ErrBadRequest)
		_, err = c.QueryPage(ctx, "n", client.Query{Equal: []any{true}})
		requireError(t, err, client.NotApplied, client.ErrBadRequest)
	})
}

func TestNewIndexIsStrictUnlessItIsLenient(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		ctx, plain := t.Context(), client.IndexSpec{Prefix: "seats/", Fields: []client.IndexField{{Field: "/row"}}}
		strict, lenient := plain, plain
		strict.Strict, lenient.Lenient = true, true
		create := func(name string, spec, want client.IndexSpec) {
			t.Helper()
			info, err := c.CreateIndex(ctx, name, spec)
			require.NoError(t, err)
			require.Equal(t, [2]bool{want.Strict, want.Lenient}, [2]bool{info.Strict, info.Lenient})
		}
		create("new", plain, strict)
		create("new", plain, strict)
		require.ErrorIs(t, c.DeclareIndex(ctx, "new", lenient), client.ErrIndexConflict)
		require.ErrorIs(t, errorOfCall(c.Put(ctx, "seats/1", []byte(`{"row":7}`))), client.ErrNotIndexable)
		require.NoError(t, errorOfCall(c.DropIndex(ctx, "new")))

		mustPut(t, c, "seats/1", `{"row":7}`)
		require.ErrorIs(t, errorOfCall(c.CreateIndex(ctx, "new", plain)), client.ErrIndexFailed)
		create("mixed", lenient, lenient)
		create("mixed", plain, lenient)
		require.ErrorIs(t, c.DeclareIndex(ctx, "mixed", strict), client.ErrIndexConflict)
		lenient.Unique = true
		require.ErrorIs(t, c.DeclareIndex(ctx, "unique", lenient), client.ErrBadRequest)
	})
}

func TestQueryOfAnIndexThatSkipsEveryDocumentSaysWhy(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		const fix = "drop the index and create it with the type decimal"
		ctx := t.Context()
		_, err := c.CreateIndex(ctx, "row", client.IndexSpec{Prefix: "seats/", Lenient: true, Fields: []client.IndexField{{Field: "/row"}}})
		require.NoError(t, err)
		queryError := func() string {
			_, err := c.QueryPage(ctx, "row", client.Query{Equal: []any{7}})
			return requireError(t, err, client.NotApplied, client.ErrBadRequest).Detail
		}
		require.Contains(t, queryError(), fix)
		mustPut(t, c, "seats/1", `{"row":7}`)
		require.Regexp(t, `skips every document.*"/row".*is a number.*`+fix, queryError())
		mustPut(t, c, "seats/2", `{"row":"A"}`)
		require.Equal(t, `the value for field "/row" must be a string`, queryError())
	})
}
