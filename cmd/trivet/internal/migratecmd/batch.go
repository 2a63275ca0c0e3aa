package migratecmd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/trivetpb"
)

// batchWriter implements etcdcopy.Copier.PutOrdered with POST /v1/batch, in which each write has its own revision.
// It does not retry, because the copier falls back to the etcd API.
type batchWriter struct {
	client    *connect.RawClient
	endpoints []string
	timeout   time.Duration

	failures int       // failed batches so far; each failure moves on to the next endpoint
	resumeAt time.Time // no batch is sent before this time, so that an unresponsive endpoint does not delay every batch
}

func newBatchWriter(by connect.Credentials, endpoints []string, timeout time.Duration) *batchWriter {
	c := connect.NewRawClient(by)
	c.ContentType = "application/x-protobuf"
	c.HTTP.Transport = &http.Transport{TLSClientConfig: by.TLS} // unlike RawClient's default transport, this one reuses connections
	return &batchWriter{client: c, endpoints: endpoints, timeout: timeout}
}

func (w *batchWriter) close() { w.client.HTTP.CloseIdleConnections() }

func (w *batchWriter) put(ctx context.Context, kvs []*mvccpb.KeyValue) error {
	start := time.Now()
	if start.Before(w.resumeAt) {
		return errors.New("backing off after a failed batch")
	}
	err := w.send(ctx, w.endpoints[w.failures%len(w.endpoints)], kvs)
	if err != nil {
		w.failures++
		w.resumeAt = time.Now().Add(time.Since(start))
	}
	return err
}

func (w *batchWriter) send(ctx context.Context, endpoint string, kvs []*mvccpb.KeyValue) error {
	var request trivetpb.BatchRequest
	for _, kv := range kvs {
		put := &trivetpb.PutOp{Key: kv.Key, Value: kv.Value, Lease: uint64(kv.Lease)}
		request.Ops = append(request.Ops, &trivetpb.BatchOp{Op: &trivetpb.Op{Op: &trivetpb.Op_Put{Put: put}}})
	}
	body, err := request.MarshalVT()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	status, body, err := w.client.Do(ctx, http.MethodPost, endpoint+"/v1/batch", body)
	if err != nil {
		return err
	}
	var response trivetpb.BatchResponse
	if status != http.StatusOK || response.UnmarshalVT(body) != nil || len(response.Results) != len(kvs) {
		return fmt.Errorf("unexpected response with status %d", status)
	}
	// Members normally apply a batch in order, but the API does not guarantee it.
	for i, r := range response.Results {
		if r.Problem != nil {
			return r.Problem
		}
		if i > 0 && r.Revision <= response.Results[i-1].Revision {
			return errors.New("the batch was applied out of order")
		}
	}
	return nil
}
