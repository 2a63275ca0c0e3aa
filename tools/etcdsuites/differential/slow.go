package differential

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// The steps here are for scenarios alone.

func messages(m ...proto.Message) []proto.Message { return m }

// gone waits until a key is not there any more.
type gone struct{ key string }

func (g gone) String() string { return fmt.Sprintf("wait until %q is gone", g.key) }

func (g gone) send(ctx context.Context, t *target) string {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	for {
		r, err := pb.NewKVClient(t.conns[0]).Range(ctx, &pb.RangeRequest{Key: []byte(g.key)})
		if err != nil {
			return errorText(err)
		}
		if r.Count == 0 {
			return "gone"
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// ownWrites writes on each member, and asks it for what it has itself, which must have the
// write: also what makes no revision.
type ownWrites struct{}

func (ownWrites) String() string {
	return "20 times on each member: a put, a lease and a compaction, each followed by a read from the member's own state"
}

func (ownWrites) send(ctx context.Context, t *target) string {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	missing := make(map[string]int)
	for i := range 20 * len(t.conns) {
		if err := t.ownWrite(ctx, t.conns[i%len(t.conns)], i, missing); err != nil {
			return errorText(err)
		}
	}
	return fmt.Sprintf("missing: %v", missing)
}

func (t *target) ownWrite(ctx context.Context, conn *grpc.ClientConn, i int, missing map[string]int) error {
	kv, lease, value := pb.NewKVClient(conn), pb.NewLeaseClient(conn), strconv.Itoa(i)
	put, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("a"), Value: []byte(value)})
	if err != nil {
		return err
	}
	old := &pb.RangeRequest{Key: []byte("a"), Serializable: true}
	r, err := kv.Range(ctx, old)
	if err != nil {
		return err
	}
	if r.Count == 0 || string(r.Kvs[0].Value) != value {
		missing["put"]++
	}

	granted, err := lease.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 100})
	if err != nil {
		return err
	}
	t.granted = append(t.granted, granted.ID)
	all, err := lease.LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(all.Leases, func(l *pb.LeaseStatus) bool { return l.ID == granted.ID }) {
		missing["lease"]++
	}

	if _, err := kv.Compact(ctx, &pb.CompactionRequest{Revision: put.Header.Revision}); err != nil {
		return err
	}
	old.Revision = put.Header.Revision - 1
	if _, err := kv.Range(ctx, old); status.Code(err) != codes.OutOfRange {
		missing["compaction"]++
	}
	return nil
}

// streamed is a request to the JSON gateway whose answer is a stream. It is read until it
// ends, or has had so many events.
type streamed struct {
	path, json string // REVISION is the first one of the sequence
	events     int
}

func (s streamed) String() string { return "POST " + s.path + " " + s.json }

func (s streamed) send(ctx context.Context, t *target) string {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	body := strings.ReplaceAll(s.json, "REVISION", strconv.FormatInt(t.before+2, 10))
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, t.url(0)+s.path, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	answer, err := t.http.Do(r)
	if err != nil {
		return err.Error()
	}
	defer answer.Body.Close()
	out := []string{strconv.Itoa(answer.StatusCode)}
	for d, seen := json.NewDecoder(answer.Body), 0; s.events == 0 || seen < s.events; {
		var raw json.RawMessage
		if err := d.Decode(&raw); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			out = append(out, err.Error())
			break
		}
		var part struct {
			Result struct{ Events []json.RawMessage }
		}
		if err := json.Unmarshal(raw, &part); err != nil || len(part.Result.Events) == 0 {
			out = append(out, t.json(raw))
			continue
		}
		for _, e := range part.Result.Events { // in how many parts they come is the server's choice
			out, seen = append(out, t.json(e)), seen+1
		}
	}
	return strings.Join(out, "\n")
}
