package conformance

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"

	"trivet/client"
)

// goDriver makes the calls of the Go client, in this process.
type goDriver struct {
	lastHandle atomic.Int64
	handles    sync.Map
}

func (d *goDriver) handle(of any, fields object) any {
	id := fmt.Sprint(d.lastHandle.Add(1))
	d.handles.Store(id, of)
	return plain(merged(fields, object{"!handle": id}))
}

func (d *goDriver) resolve(handle any) any {
	_, id := tagged(handle)
	of, _ := d.handles.Load(id)
	return of
}

func (d *goDriver) do(ctx context.Context, c call) (result any, err error) {
	defer func() {
		if p := recover(); p != nil { // a failed type assertion, as for a null
			result, err = nil, fmt.Errorf("Go cannot express this call, so the rule must name a difference: %v", p)
		}
	}()
	// The rule's deadline would replace the client's own timeout.
	lasting := ctx
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(lasting, cancel)()
	// Go has no timeout for each request of one call, so that of a bulk call limits all of it.
	if timeout, ok := c.Options["timeout"]; ok && c.On != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, seconds(timeout))
		defer cancel()
	}
	if c.cancel != nil {
		go func() {
			select {
			case <-c.cancel:
				cancel()
			case <-ctx.Done():
			}
		}()
	}
	switch on := d.resolve(c.On).(type) {
	case nil:
		result, err = d.open(ctx, c)
	case *client.Client:
		if c.Method == "watch" {
			result = d.handle(startWatch(lasting, on, c.Options), nil)
		} else {
			result, err = d.onClient(ctx, on, c)
		}
	case goTx:
		result, err = d.onTx(on, c)
	default:
		result, err = d.onHandle(ctx, on, c)
	}
	if err != nil {
		return nil, failureOf(err)
	}
	return plain(result), nil
}

func failureOf(err error) error {
	e, ok := errors.AsType[*client.Error](err)
	if !ok {
		return err
	}
	return &failure{e.Code, e.Outcome.String(), e.Error(), object{"value": e.Value, "mod_revision": e.ModRevision, "index": e.Index, "key": e.Key}}
}

// run calls the function of a rule.
func (c call) run(argument any) (any, error) {
	switch result, f := c.function(argument); {
	case f == nil:
		return result, nil
	case f.Message == "permanent":
		return nil, client.Permanent(f)
	default:
		return nil, f
	}
}

func (c call) text(i int) string { return c.Args[i].(string) }

func (d *goDriver) open(ctx context.Context, c call) (any, error) {
	cfg := client.Config{
		Endpoints: strings.Split(c.text(0), ","), Timeout: seconds(c.Options["timeout"]), DisableDiscovery: true, Logger: slog.New(slog.DiscardHandler),
	}
	cfg.Token, _ = c.Options["token"].(string)
	if c.Options["failing_hooks"] == true {
		cfg.OnCall = func(context.Context, client.CallInfo) { panic("a hook fails on purpose") }
		cfg.Traceparent = func(context.Context) string { panic("a hook fails on purpose") }
	}
	opened, err := client.Open(ctx, cfg)
	return d.handle(opened, nil), err
}

func (d *goDriver) onClient(ctx context.Context, on *client.Client, c call) (any, error) {
	switch c.Method {
	case "close":
		return nil, on.Close()
	case "get":
		return found(on.Get(ctx, c.text(0), options[client.GetOption](d, c.Options)...))
	case "get_many":
		txn := on.Txn()
		for _, key := range c.Args[0].([]any) {
			txn.Then(client.OpGet(key.(string)))
		}
		read, err := txn.Commit(ctx, options[client.TxnOption](d, c.Options)...)
		items := make([]any, len(read.Results))
		for i, result := range read.Results {
			if result.Get.Found {
				items[i], _ = found(result.Get.Item, nil)
			}
		}
		return items, err
	case "get_bytes":
		item, err := on.Get(ctx, c.text(0), options[client.GetOption](d, c.Options)...)
		if err != nil {
			return found(item, err)
		}
		return object{"!bytes": hex.EncodeToString(item.Value)}, nil
	case "put":
		put, err := on.Put(ctx, c.text(0), bytesOf(c.Args[1]), options[client.PutOption](d, c.Options)...)
		return object{"revision": put.Revision, "version": put.Version}, err
	case "patch":
		patched, err := on.Patch(ctx, c.text(0), bytesOf(c.Args[1]), options[client.PatchOption](d, c.Options)...)
		return object{"revision": patched.Revision, "version": patched.Version}, err
	case "delete":
		deleted, err := on.Delete(ctx, c.text(0), options[client.DeleteOption](d, c.Options)...)
		return deleted.Deleted > 0, err
	case "add":
		if _, ok := c.Options["field"]; ok {
			patched, err := on.Patch(ctx, c.text(0), nil, d.fieldAddition(c))
			if err != nil {
				return nil, err
			}
			return object{"value": patched.Sums[0]}, nil
		}
		sum, err := on.Increment(ctx, c.text(0), int64Of(c.Args[1]), options[client.IncrementOption](d, c.Options)...)
		return object{"value": sum}, err
	case "touch":
		opts := options[client.WriteOption](d, c.Options, "ttl")
		if ttl, ok := c.Options["ttl"]; ok {
			touched, err := on.TouchFor(ctx, c.text(0), seconds(ttl), opts...)
			return found(touched.Item, err)
		}
		touched, err := on.Touch(ctx, c.text(0), opts...)
		return found(touched.Item, err)
	case "txn":
		result, err := d.txn(on, c.Options).Commit(ctx, options[client.TxnOption](d, c.Options, "if", "then", "else")...)
		return object{"succeeded": result.Succeeded, "revision": result.Revision}, err
	case "list":
		return collect(on.List(ctx, client.Prefix(c.text(0)), options[client.ListOption](d, c.Options)...))
	case "count":
		return on.Count(ctx, client.Prefix(c.text(0)), options[client.CountOption](d, c.Options)...)
	case "patch_all":
		return on.PatchAll(ctx, c.text(0), bytesOf(c.Args[1]), options[client.BulkOption](d, c.Options)...)
	case "delete_all":
		return on.DeleteAll(ctx, c.text(0), options[client.BulkOption](d, c.Options)...)
	case "query":
		return collect(on.Query(ctx, c.text(0), queryOf(c.Options), d.freshness(c.Options)...))
	case "query_page":
		return pageOf(on.QueryPage(ctx, c.text(0), queryOf(c.Options), d.freshness(c.Options)...))
	case "create_index":
		_, err := on.CreateIndex(ctx, c.text(0), indexOf(c.Options))
		return nil, err
	case "enqueue":
		return on.Queue(c.text(0)).Enqueue(ctx, bytesOf(c.Args[1]), options[client.EnqueueOption](d, c.Options)...)
	case "cancel_job":
		return cancelJob(ctx, on, c)
	case "lock":
		acquire, ignored := on.TryLock, []string(nil)
		if wait, ok := c.Options["wait"]; ok {
			acquire = on.Lock
			if _, unlimited := tagged(wait); unlimited == "+Infinity" {
				ignored = []string{"wait"}
			}
		}
		lock, err := acquire(ctx, c.text(0), options[client.LockOption](d, c.Options, ignored...)...)
		if err != nil {
			return nil, err
		}
		return d.handle(lock, object{"token": lock.Token()}), nil
	case "work":
		return nil, on.Queue(c.text(0)).Work(ctx, func(ctx context.Context, job *client.Job) error {
			_, err := c.run(d.handle(goJob{job, on, ctx}, object{"id": job.ID(), "value": valueOfBytes(job.Value()), "attempt": job.Attempt()}))
			return err
		}, options[client.WorkOption](d, c.Options)...)
	case "transaction":
		return d.transaction(ctx, on, c)
	case "update":
		return client.JSON[any](on, "").Update(ctx, c.text(0), func(value *any, _ bool) (err error) {
			*value, err = c.run(object{"old": plain(*value)})
			return err
		}, options[client.WriteOption](d, c.Options)...)
	}
	panic("a client has no call " + c.Method)
}

// cancelJob deletes a job by its ID or its unique key, and reports whether there was one.
func cancelJob(ctx context.Context, on *client.Client, c call) (bool, error) {
	queue := on.Queue(c.text(0))
	if id, ok := c.Options["id"]; ok {
		err := queue.Delete(ctx, id.(string))
		if errors.Is(err, client.ErrJobNotFound) {
			return false, nil
		}
		return true, err
	}
	result, err := on.Txn().Then(queue.OpDeleteUnique(c.Options["unique"].(string))).Commit(ctx)
	return err == nil && result.Results[0].DeleteUnique.Deleted, err
}

// transaction runs the function of a call, and commits further operations with its writes.
func (d *goDriver) transaction(ctx context.Context, on *client.Client, c call, further ...client.Op) (result any, err error) {
	opts := options[client.WriteOption](d, c.Options, "once")
	run := func(tx *client.Tx) (any, error) { return c.run(d.handle(goTx{tx, on}, nil)) }
	if fields, ok := c.Options["once"]; ok {
		return client.UpdateOnce(ctx, on, onceOf(fields), run, opts...)
	}
	_, err = on.Update(ctx, func(tx *client.Tx) (err error) {
		if result, err = run(tx); err != nil {
			return err
		}
		return tx.Do(further...)
	}, opts...)
	return result, err
}

type goTx struct {
	*client.Tx
	client *client.Client
}

// get returns null for a missing key, but fails if an earlier step needs that key.
func (tx goTx) get(key string) (any, error) {
	item, err := tx.Get(key)
	if e, ok := errors.AsType[*client.Error](err); ok && e.Key != "" {
		return nil, err
	}
	return found(item, err)
}

func (d *goDriver) onTx(tx goTx, c call) (_ any, err error) {
	switch c.Method {
	case "get":
		return tx.get(c.text(0))
	case "get_many":
		keys := c.Args[0].([]any)
		items := make([]any, len(keys))
		for i := 0; i < len(keys) && err == nil; i++ {
			items[i], err = tx.get(keys[i].(string))
		}
		return items, err
	case "list":
		return collect(tx.List(client.Prefix(c.text(0)), options[client.ListOption](d, c.Options)...))
	case "query":
		return collect(tx.Query(c.text(0), queryOf(c.Options)))
	case "query_page":
		return pageOf(tx.QueryPage(c.text(0), queryOf(c.Options)))
	case "ops":
		return nil, tx.Do(d.operations(tx.client, c.Args[0])...)
	}
	return nil, tx.Do(d.operation(tx.client, c))
}

type goJob struct {
	*client.Job
	client *client.Client
	// ctx is the handler's.
	ctx context.Context
}

func (d *goDriver) onHandle(ctx context.Context, on any, c call) (any, error) {
	switch c.Method {
	case "release":
		return nil, on.(*client.Lock).Unlock(ctx)
	case "lost":
		return on.(*client.Lock).Context().Err() != nil, nil
	case "canceled":
		return on.(goJob).ctx.Err() != nil, nil
	case "done":
		job, ops := on.(goJob), []client.Op(nil)
		if c.function != nil {
			return d.transaction(ctx, job.client, c, job.OpDone())
		} else if len(c.Args) > 0 {
			ops = d.operations(job.client, c.Args[0])
		}
		return nil, job.Done(job.ctx, ops...) // as a handler would, although that context may be canceled
	case "next":
		return on.(*goWatch).next()
	}
	panic("a handle has no call " + c.Method)
}

// goWatch gathers the frames of a watch into snapshots and changes.
type goWatch struct {
	pull     func() (client.WatchFrame, error, bool)
	snapshot bool
}

func startWatch(ctx context.Context, c *client.Client, fields object) *goWatch {
	keys, start := client.KeyRange{}, client.Initial()
	for name, value := range fields {
		switch name {
		case "key":
			keys = client.Key(value.(string))
		case "prefix":
			keys = client.Prefix(value.(string))
		case "after":
			start = client.FromRevision(uint64Of(value) + 1)
		default:
			panic("a watch has no option " + name)
		}
	}
	pull, _ := iter.Pull2(c.Watch(ctx, keys, start)) // it ends with the test
	return &goWatch{pull, fields["after"] == nil}
}

func (w *goWatch) next() (any, error) {
	for items := []object{}; ; {
		frame, err, more := w.pull()
		if err != nil || !more {
			return nil, err
		}
		for _, item := range frame.Items {
			items = append(items, itemOf(item))
		}
		for _, event := range frame.Events {
			switch {
			case event.Type == client.EventPut:
				items = append(items, itemOf(event.Item))
			case event.Evicted:
				items = append(items, object{"key": event.Item.Key, "reason": "evicted"})
			default:
				items = append(items, object{"key": event.Item.Key, "reason": "delete"})
			}
		}
		if frame.Kind == client.FrameChange {
			return object{"revision": frame.Revision, "events": items}, nil
		} else if frame.Kind == client.FrameSynced && w.snapshot {
			return object{"revision": frame.Revision, "items": items}, nil
		}
	}
}

func bytesOf(value any) []byte {
	switch tag, content := tagged(value); tag {
	case "":
		return encode(value)
	case "!bytes":
		decoded, _ := hex.DecodeString(content.(string))
		return decoded
	default:
		panic("a value cannot be " + tag)
	}
}

func valueOfBytes(value []byte) any {
	if json.Valid(value) {
		return json.RawMessage(value)
	}
	return object{"!bytes": hex.EncodeToString(value)}
}

func itemOf(item client.Item) object {
	return object{
		"key": item.Key, "value": valueOfBytes(item.Value), "version": item.Version,
		"create_revision": item.CreateRevision, "mod_revision": item.ModRevision, "evictable": item.Evictable,
	}
}

// found returns an item, or null for a missing key.
func found(item client.Item, err error) (any, error) {
	if errors.Is(err, client.ErrNotFound) {
		return nil, nil
	}
	return itemOf(item), err
}

func collect(items iter.Seq2[client.Item, error]) (any, error) {
	list := []object{}
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		list = append(list, itemOf(item))
	}
	return list, nil
}

func pageOf(page client.Page[client.Item], err error) (any, error) {
	items := []object{}
	for _, item := range page.Items {
		items = append(items, itemOf(item))
	}
	result := object{"items": items, "revision": page.Revision, "count": page.Count}
	if page.Next != "" {
		result["next"] = page.Next
	}
	return result, err
}
