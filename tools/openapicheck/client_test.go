// Package openapicheck tests clients that are generated from httpapi/openapi.json against a running
// member. tools/scripts/openapi-check generates them and starts the member.
package openapicheck

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"trivet/tools/openapicheck/api"
)

func newClient(t *testing.T) *api.ClientWithResponses {
	c, err := api.NewClientWithResponses(os.Getenv("TRIVET_URL"))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// must panics on transport and decoding errors.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func equal[T comparable](t *testing.T, got, want T, body []byte) {
	t.Helper()
	if got != want {
		t.Fatalf("got %v, want %v; the response was %s", got, want, body)
	}
}

func document(text string) *api.Document { return new(api.Document(text)) }

func TestKeysAndCounters(t *testing.T) {
	c, ctx := newClient(t), t.Context()
	const key = "go/a b?%"
	put := must(c.PutKeyWithBodyWithResponse(ctx, key, &api.PutKeyParams{Ttl: new("1h")}, "application/octet-stream", strings.NewReader("9")))
	equal(t, put.StatusCode(), http.StatusCreated, put.Body)

	add := must(c.AddKeyWithResponse(ctx, key, &api.AddKeyParams{AddParam: new(int64(-10)), Min: new(int64(0))}))
	equal(t, add.StatusCode(), http.StatusConflict, add.Body)
	equal(t, *add.ApplicationproblemJSON409.Value, 9, add.Body)

	touch := must(c.AddKeyWithResponse(ctx, key, &api.AddKeyParams{Touch: new(true)}))
	equal(t, touch.StatusCode(), http.StatusOK, touch.Body)
	equal(t, *touch.JSON200.Item.Key, key, touch.Body)

	get := must(c.GetKeyWithResponse(ctx, key, nil))
	equal(t, string(get.Body), "9", get.Body)

	page := must(c.GetRangeWithResponse(ctx, &api.GetRangeParams{Prefix: new("go/a"), After: new("go/a")}))
	equal(t, page.StatusCode(), http.StatusOK, page.Body)
	equal(t, len(page.JSON200.Items), 1, page.Body)
}

func TestDocumentsQueuesAndIndexes(t *testing.T) {
	c, ctx := newClient(t), t.Context()
	const key, queue = "go/items/1", "go-mail"
	index := must(c.CreateIndexWithResponse(ctx, "go-price", nil, api.IndexSpec{
		Prefix: new("go/items/"), Fields: []api.IndexField{{Field: "/price", Type: "decimal"}},
	}))
	equal(t, index.StatusCode(), http.StatusAccepted, index.Body)

	var put api.BatchOp
	must(0, put.FromBatchPut(api.BatchPut{Op: "put", Key: new(key), Json: document(`{"price":19.90,"stock":7}`)}))
	batch := must(c.BatchWithResponse(ctx, nil, api.Batch{Ops: []api.BatchOp{put}}))
	equal(t, batch.StatusCode(), http.StatusOK, batch.Body)
	equal(t, batch.JSON200.Results[0].Status, http.StatusCreated, batch.Body)

	patched := must(c.PatchKeyWithApplicationMergePatchPlusJSONBodyWithResponse(ctx, key, nil, *document(`{"name":"Atlas"}`)))
	equal(t, patched.StatusCode(), http.StatusOK, patched.Body)

	var patch, enqueue api.TxnOp
	must(0, patch.FromPatch(api.Patch{Op: "patch", Key: new(key), Add: &[]api.Increment{{Field: "/stock", Delta: -3, Min: new(int64(0))}}}))
	must(0, enqueue.FromEnqueue(api.Enqueue{Op: "enqueue", Queue: queue, Json: document(`{"item":1}`)}))
	txn := must(c.TxnWithResponse(ctx, &api.TxnParams{IdempotencyKey: new("go-order")}, api.Txn{
		If:   &[]api.Compare{{Key: new(key), Target: new(api.CompareTarget("field")), Field: new("/price"), Op: new(api.CompareOp("<=")), Json: document("20")}},
		Then: &[]api.TxnOp{patch, enqueue},
	}))
	equal(t, txn.StatusCode(), http.StatusOK, txn.Body)
	equal(t, (*txn.JSON200.Results[0].Sums)[0], 4, txn.Body)

	found := must(c.QueryIndexWithResponse(ctx, "go-price", &api.QueryIndexParams{Values: new(api.QueryIndexParamsValues("json"))}, api.IndexQuery{Start: document("19.9")}))
	equal(t, found.StatusCode(), http.StatusOK, found.Body)
	equal(t, string(*found.JSON200.Items[0].Json), `{"price":19.90,"stock":4,"name":"Atlas"}`, found.Body)

	received := must(c.ReceiveJobsWithResponse(ctx, queue, nil, api.Receive{Wait: new("5s")}))
	equal(t, received.StatusCode(), http.StatusOK, received.Body)
	job := received.JSON200.Jobs[0]
	equal(t, *job.Value, `{"item":1}`, received.Body)
	for _, want := range []int{http.StatusOK, http.StatusConflict} {
		ack := must(c.AckJobWithResponse(ctx, queue, *job.Id, nil, api.JobReceipt{Receipt: job.Receipt}))
		equal(t, ack.StatusCode(), want, ack.Body)
	}
}
