package httpapi

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
)

// receiveOne receives a job from the queue q, and returns its path and its receipt as a JSON field.
func (d dataServer) receiveOne(want string) (id, path, receipt string) {
	d.t.Helper()
	var got struct {
		Jobs []struct{ ID, Receipt string }
	}
	d.expect("POST /v1/queues/q/receive?values=json", `{"max_attempts":2,"visibility":"10s"}`, 200, want).loosely(d.t, &got)
	require.Len(d.t, got.Jobs, 1)
	return got.Jobs[0].ID, "/v1/queues/q/jobs/" + got.Jobs[0].ID, fmt.Sprintf(`"receipt":%q`, got.Jobs[0].Receipt)
}

func TestJobsCanBeEnqueuedReceivedExtendedNackedAckedAndDeleted(t *testing.T) {
	for _, disableFastPath := range []bool{false, true} {
		d := newDataServer(t, Config{DisableFastPath: disableFastPath})
		counts := func(ready, inFlight, delayed, dead int) {
			t.Helper()
			d.expect("GET /v1/queues/q", "", 200, fmt.Sprintf(`"ready":%d,"in_flight":%d,"delayed":%d,"dead":%d}`, ready, inFlight, delayed, dead))
		}
		d.expect("POST /v1/queues/q/receive", "", 200, `"jobs":[]`)
		first := d.expect("POST /v1/queues/q/jobs", `{"json":{"n":1},"delay":"5s"}`, 201, `{"id":"`, "Idempotency-Key: k")
		d.expect("POST /v1/queues/q/jobs", `{"json":{"n":1},"delay":"5s"}`, 201, first.body, "Idempotency-Key: k")
		counts(0, 0, 1, 0)
		d.node.advance(t, 6*time.Second)

		_, job, receipt := d.receiveOne(`"json":{"n":1},"attempt":1,`)
		d.node.advance(t, 6*time.Second)
		d.expect("POST "+job+"/extend", "{"+receipt+"}", 200, `{"revision":`)
		d.node.advance(t, 6*time.Second)
		counts(0, 1, 0, 0)
		d.expect("POST "+job+"/nack", "{"+receipt+`,"delay":"0s"}`, 200, "")
		d.expect("POST "+job+"/ack", "{"+receipt+"}", 409, "job_lost")
		d.receiveOne(`"attempt":2`)
		d.node.advance(t, 11*time.Second)
		d.expect("POST /v1/queues/q/receive", `{"max_attempts":2}`, 200, `"jobs":[]`)
		counts(0, 0, 0, 1)
		d.expect("POST "+job+"/retry", "", 200, "")

		id, _, receipt := d.receiveOne(`"attempt":1`)
		d.expect("POST /v1/txn", `{"then":[{"op":"ack","queue":"q","id":"`+id+`",`+receipt+`},{"op":"enqueue","queue":"q","value64":"/w=="}]}`,
			200, `"results":[{"status":200},{"status":201,"id":"`)
		id, job, _ = d.receiveOne(`"value64":"/w=="`)
		d.expect("DELETE "+job, "", 200, "")
		d.expect("POST /v1/batch", `{"ops":[{"op":"delete_job","queue":"q","id":"`+id+`"}]}`, 200, `"status":404`)
		counts(0, 0, 0, 0)
	}
}

func TestQueueSupportsJobListingDeduplicationPausingAndDeadJobRetention(t *testing.T) {
	d := newDataServer(t, Config{})
	const unique = `{"json":{"n":1},"group":"ann","unique":"u"}`
	var first struct{ ID string }
	d.expect("POST /v1/queues/q/jobs", unique, 201, "").loosely(t, &first)
	d.expect("POST /v1/queues/q/jobs", unique, 200, `{"id":"`+first.ID+`","merged":true,"revision":`)
	d.expect("POST /v1/txn", `{"then":[{"op":"enqueue","queue":"q","value":"","unique":"u"}]}`, 200, `{"status":200,"id":"`+first.ID+`","merged":true}`)
	d.expect("POST /v1/queues/q/pause", "", 200, `{"revision":`)
	d.expect("PUT /v1/queues/q/retention", `{"dead":"1d"}`, 200, `{"revision":`)
	d.expect("GET /v1/queues/q", "", 200, `"paused":true,"dead_retention":"24h0m0s"}`)
	d.expect("GET /metrics", "", 200, `trivet_queue_paused{queue="q"} 1`)
	d.expect("POST /v1/queues/q/receive", `{"skip_suspects":true}`, 200, `"jobs":[]`)
	d.expect("POST /v1/queues/q/resume", "", 200, "")

	_, job, receipt := d.receiveOne(first.ID)
	d.expect("GET "+job+"?values=json", "", 200, `"state":"in_flight","json":{"n":1},"attempts":1,"group":"ann","unique":"u","remaining":"`)
	d.expect("POST /v1/queues/q/jobs", unique, 201, "")
	d.expect("POST /v1/queues/q/jobs", `{"value":"third","group":"ann"}`, 201, "")
	d.expect("POST /v1/queues/q/jobs", `{"value":"later","run_at":"2999-01-01T00:00:00Z"}`, 201, "")
	d.expect("GET /v1/queues/q/jobs?state=delayed", "", 200, `"value":"later","attempts":0,"run_at":"2999-01-01T00:00:00Z"}]}`)
	var page struct{ Next string }
	d.expect("GET /v1/queues/q/jobs?state=blocked&limit=1", "", 200, `"unique":"u"}],"next":`).loosely(t, &page)
	d.expect("GET /v1/queues/q/jobs?state=blocked&limit=1&cursor="+page.Next, "", 200, `"value":"third","attempts":0,"group":"ann"}]}`)
	d.expect("POST "+job+"/nack", "{"+receipt+`,"dead":true,"error":"boom"}`, 200, "")
	d.expect("GET /v1/queues/q/jobs?state=dead", "", 200, `"error":"boom","remaining":"`)
	d.node.advance(t, 25*time.Hour)
	d.expect("GET "+job, "", 404, "not_found")
	d.expect("PUT /v1/queues/q/retention", `{"dead":"0s"}`, 200, "")
	require.NotContains(t, d.expect("GET /v1/queues/q", "", 200, "").body, "retention")
}

func TestJobListPagesAreLimitedByTotalPayloadSize(t *testing.T) {
	d := newDataServer(t, Config{})
	for range 5 {
		d.node.apply1(t, &trivetpb.Op{Op: &trivetpb.Op_Enqueue{Enqueue: &trivetpb.EnqueueOp{Queue: []byte("q"), Value: bytes.Repeat([]byte("v"), jobPageBytes/4)}}})
	}
	var page struct {
		Jobs []struct{}
		Next string
	}
	d.expect("GET /v1/queues/q/jobs?state=ready", "", 200, "").loosely(t, &page)
	require.Len(t, page.Jobs, 4)
	d.expect("GET /v1/queues/q/jobs?state=ready&cursor="+page.Next, "", 200, "").loosely(t, &page)
	require.Len(t, page.Jobs, 1)
}

func TestInvalidQueueRequestsAreRejected(t *testing.T) {
	d := newDataServer(t, Config{MaxValueBytes: 4})
	d.expect("POST /v1/queues/a%2Fb/jobs", `{"json":1}`, 400, "slash")
	d.expect("GET /v1/queues/a%2Fjobs", "", 400, "slash")
	d.expect("POST /v1/queues/q/jobs", `{}`, 400, "value is missing")
	d.expect("POST /v1/queues/q/jobs", `{"json":12345}`, 413, `"limit":4`)
	d.expect("POST /v1/queues/q/jobs", `{"json":1,"queue":"other"}`, 400, "no such field")
	d.expect("GET /v1/queues/q/jobs", "", 400, "state must be")
	d.expect("PUT /v1/queues/q/retention", "", 400, "dead")
	d.expect("PUT /v1/queues/q/retention", `{"dead":"-1h"}`, 400, "dead")
	d.expect("POST /v1/queues/q/pause", `{"dead":"1h"}`, 400, "no such field")
	d.expect("POST /v1/queues/q/jobs/i/ack", "", 400, "receipt is missing")
	d.expect("POST /v1/queues/q/receive", `{"limit":101}`, 400, "to 100")
	d.expect("POST /v1/queues/q/receive", `{"wait":"61s"}`, 400, "to 1m")
	d.expect("POST /v1/queues/q/receive", "", 400, "Idempotency-Key", "Idempotency-Key: k")
}

func TestProtobufBatchRejectsReceiveInATxnOrWithAnIdempotencyKey(t *testing.T) {
	d := newDataServer(t, Config{})
	d.expect("POST /v1/queues/q/jobs", `{"value":"x"}`, 201, "")
	receive := []*trivetpb.Op{{Op: &trivetpb.Op_Receive{Receive: &trivetpb.ReceiveOp{Queue: []byte("q")}}}}
	inTxn := []*trivetpb.Op{{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{Then: receive}}}}
	require.Equal(t, trivetpb.Code_BAD_REQUEST, d.protoBatch(inTxn)[0].Problem.GetCode())
	require.Equal(t, trivetpb.Code_BAD_REQUEST, d.protoBatch(receive, "Idempotency-Key: k")[0].Problem.GetCode())
	require.Len(t, d.protoBatch(receive)[0].GetReceive().GetJobs(), 1)
}

func TestWaitingReceiveHoldsNoRequestSlotOrBodyMemory(t *testing.T) {
	d := newDataServer(t, Config{MaxRequests: 1})
	poll := func() <-chan response {
		done := make(chan response, 1)
		go func() { done <- d.do("POST", "/v1/queues/q/receive", `{"wait":"60s"}`) }()
		require.Eventually(t, func() bool { return d.srv.receiving.Used() == 1 }, time.Minute, time.Millisecond)
		return done
	}
	woken := poll()
	// The poll takes its new slot before it releases these.
	require.Eventually(t, func() bool { return d.srv.held.Used()+d.srv.inFlight.Used() == 0 }, waitAtMost, waitStep)
	d.expect("POST /v1/queues/q/jobs", `{"value":"x"}`, 201, "")
	require.Contains(t, (<-woken).body, `"value":"x"`)
	require.Eventually(t, func() bool { return d.srv.receiving.Used()+d.srv.inFlight.Used() == 0 }, time.Minute, time.Millisecond)

	d.expect("POST /v1/queues/q/receive", `{"wait":"1ms"}`, 200, `"jobs":[]`)
	require.Eventually(t, func() bool { return d.srv.receiving.Used() == 0 }, time.Minute, time.Millisecond)

	interrupted := poll()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	require.NoError(t, d.srv.Shutdown(ctx))
	(<-interrupted).requireProblem(t, trivetpb.Code_DRAINING)
}

func TestQueueListAndMetricsAreBounded(t *testing.T) {
	d := newDataServer(t, Config{})
	enqueue := func(name string) {
		d.node.apply1(t, &trivetpb.Op{Op: &trivetpb.Op_Enqueue{Enqueue: &trivetpb.EnqueueOp{Queue: []byte(name)}}})
	}
	enqueue("\x01\xff")
	for i := range 300 {
		enqueue(fmt.Sprintf("q%03d", i))
	}
	d.expect("GET /metrics", "", 200, `trivet_queue_jobs{queue="q099",state="ready"} 1`+"\n…"+`trivet_queue_jobs{queue="/others",state="ready"} 201`)
	d.expect("GET /v1/queues?limit=1", "", 200, `"queues":[{"name64":"Af8=","ready":1,"in_flight":0,"delayed":0,"dead":0}],"next":"`)

	token := d.node.withToken(t, 0, &trivetpb.APIToken{Name: "app", Rules: []*trivetpb.AccessRule{
		rule(access.Keys, "queues/q001/", access.Read), rule(access.Keys, "queues/q002/data/", access.Read), rule(access.Keys, "queues/q290/", access.Write),
	}})
	var page struct {
		Queues []struct{ Name string }
		Next   string
	}
	d.expect("GET /v1/queues?limit=1", "", 200, `"q001"`, token).loosely(t, &page)
	require.NotContains(t, d.expect("GET /v1/queues?limit=1&cursor="+page.Next, "", 200, `"q290"`, token).body, "next")
}
