package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"sync/atomic"

	"trivet/jepsen-lite/api"
	"trivet/jepsen-lite/check"
	"trivet/jepsen-lite/history"
)

// unique lets a few accounts compete for a few e-mail addresses under a unique index.
type unique struct {
	prefix, index string
	created       atomic.Bool
}

func newUnique(run *Run) Workload {
	return &unique{prefix: run.Prefix + "unique/", index: fmt.Sprintf("/v1/indexes/jepsen-%x", crc32.ChecksumIEEE([]byte(run.Prefix)))}
}

func (u *unique) Workers() int { return 2 }

func (u *unique) Work(ctx context.Context, w *Worker) {
	n, key := w.node(), fmt.Sprint(u.prefix, w.Rand.IntN(6))
	switch choice := w.Rand.IntN(8); {
	case !u.created.Load():
		spec := fmt.Sprintf(`{"prefix":%q,"unique":true,"fields":[{"field":"/email","type":"text"}]}`, u.prefix)
		if w.JSON(ctx, n, "PUT", u.index, json.RawMessage(spec), nil, nil).Type == history.OK {
			u.created.Store(true)
		}
	case choice < 2:
		u.read(ctx, w, n, choice == 0)
	case choice == 2:
		p := w.begin("delete", n, key)
		_, a := w.Delete(ctx, n, key)
		w.end(p, a, nil)
	default:
		account := fmt.Sprintf(`{"email":"%d@example.com"}`, w.Rand.IntN(8))
		p := w.begin("put", n, key+" "+account)
		_, a := w.Put(ctx, n, key, account, nil, nil)
		w.end(p, a, nil)
	}
}

func (u *unique) read(ctx context.Context, w *Worker, n api.Node, byIndex bool) (a api.Answer) {
	var page struct{ Items []api.Item }
	var p *history.Pending
	if byIndex {
		p = w.begin("query", n, nil)
		a = w.JSON(ctx, n, "POST", u.index+"/query", struct{}{}, &page, nil)
	} else {
		p = w.begin("read", n, nil)
		page.Items, a = w.Range(ctx, n, u.prefix, nil)
	}
	out := check.Accounts{Revision: a.Revision(), Emails: map[string]string{}}
	for _, item := range page.Items {
		out.Emails[item.Key] = item.Value // the address is the only field
	}
	w.end(p, a, out)
	return a
}

func (u *unique) Final(ctx context.Context, w *Worker) {
	if !u.created.Load() {
		return
	}
	w.everyNode(ctx, func(n api.Node) api.Answer {
		u.read(ctx, w, n, false)
		return u.read(ctx, w, n, true)
	})
	// A cluster has few indexes, and may serve many runs.
	w.insist(ctx, func(n api.Node) api.Answer { return w.JSON(ctx, n, "DELETE", u.index, nil, nil, nil) })
}

func (u *unique) Check(calls []history.Call, _ Limits) []*check.Result {
	return []*check.Result{check.Unique(calls)}
}
