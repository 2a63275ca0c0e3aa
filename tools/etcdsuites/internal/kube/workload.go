package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"time"
)

const (
	configMaps = "/api/v1/namespaces/default/configmaps"
	selected   = configMaps + "?labelSelector=workload"
	configMap  = `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":%q,"labels":{"workload":""}},"data":{"state":%q}}`

	writers       = 8
	writeInterval = 400 * time.Millisecond // between a writer's ConfigMaps
	// minProgress is how many more writes Check waits for.
	minProgress = 50
)

// Workload creates, updates and deletes ConfigMaps, and watches them.
type Workload struct {
	plane  *ControlPlane
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu      sync.Mutex // guards the rest
	history history
	failed  int
}

// StartWorkload starts a workload that runs until Stop.
func (c *ControlPlane) StartWorkload(ctx context.Context) *Workload {
	ctx, cancel := context.WithCancel(ctx)
	w := &Workload{plane: c, cancel: cancel, history: history{outcomes: make(map[string][]state)}}
	w.wg.Go(func() { w.watch(ctx) })
	for id := range writers {
		w.wg.Go(func() { w.write(ctx, id) })
	}
	return w
}

// Stop ends the workload and waits for it.
func (w *Workload) Stop() {
	w.cancel()
	w.wg.Wait()
}

func (w *Workload) locked(f func(h *history)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(&w.history)
}

// write takes one ConfigMap after another through one, two or all three states. It abandons a
// ConfigMap after an error, because the failed write may be applied at any later time.
func (w *Workload) write(ctx context.Context, id int) {
	var version int64   // of the last create or update
	var deleted *change // recorded once the next write bounds its version
	for n := 0; pause(ctx, writeInterval); n++ {
		name, possible := fmt.Sprintf("w%d-%d", id, n), []state{absent}
		for _, next := range []state{created, updated, absent}[:1+n%3] {
			c := change{name, next}
			at, err := w.send(ctx, c)
			if err != nil {
				possible = append(possible, next)
				break
			}
			if possible = []state{next}; next == absent {
				deleted = &c
				break
			}
			w.locked(func(h *history) {
				if deleted != nil {
					h.writes = append(h.writes, write{*deleted, span{version + 1, at - 1}})
				}
				h.writes = append(h.writes, write{c, span{at, at}})
			})
			version, deleted = at, nil
		}
		w.locked(func(h *history) {
			h.outcomes[name] = possible
			w.failed += len(possible) - 1
		})
	}
}

func (w *Workload) send(ctx context.Context, c change) (version int64, err error) {
	var result object
	switch body := fmt.Sprintf(configMap, c.name, c.state); c.state {
	case created:
		err = w.plane.call(ctx, http.MethodPost, configMaps, body, &result)
	case updated:
		err = w.plane.call(ctx, http.MethodPut, configMaps+"/"+c.name, body, &result)
	case absent:
		err = w.plane.call(ctx, http.MethodDelete, configMaps+"/"+c.name, "", nil)
	}
	return result.Metadata.ResourceVersion, err
}

// watch behaves like an informer: it resumes after an error, and lists if its position has expired.
func (w *Workload) watch(ctx context.Context) {
	for expired := true; pause(ctx, retryInterval); {
		if expired {
			var list object
			if w.plane.call(ctx, http.MethodGet, selected+"&limit=1", "", &list) != nil {
				continue
			}
			w.locked(func(h *history) {
				h.gaps = append(h.gaps, span{h.position + 1, list.Metadata.ResourceVersion})
				h.position = list.Metadata.ResourceVersion
			})
		}
		expired = w.stream(ctx)
	}
}

// stream records the events of one watch request.
func (w *Workload) stream(ctx context.Context) (expired bool) {
	var position int64
	w.locked(func(h *history) { position = h.position })
	body, err := w.plane.open(ctx, http.MethodGet, fmt.Sprint(selected, "&watch=true&resourceVersion=", position), "")
	if err != nil {
		return false
	}
	defer body.Close()
	for decoder := json.NewDecoder(body); ; {
		var frame struct {
			Type   string
			Object object
		}
		if decoder.Decode(&frame) != nil || frame.Type == "ERROR" {
			return frame.Object.Code == http.StatusGone
		}
		e := event{change{frame.Object.Metadata.Name, frame.Object.Data.State}, frame.Object.Metadata.ResourceVersion}
		if frame.Type == "DELETED" {
			e.state = absent
		}
		w.locked(func(h *history) { h.events, h.position = append(h.events, e), e.version })
	}
}

// Check waits until further writes have reached the watcher, and verifies the whole history.
func (w *Workload) Check(ctx context.Context) error {
	var outcomes map[string][]state
	var before int
	w.locked(func(h *history) { outcomes, before = maps.Clone(h.outcomes), len(h.events) })
	var list object
	if err := Eventually(ctx, func() error { return w.plane.call(ctx, http.MethodGet, selected, "", &list) }); err != nil {
		return fmt.Errorf("list ConfigMaps: %w", err)
	}
	if err := checkObjects(outcomes, list.Items); err != nil {
		return err
	}
	err := Eventually(ctx, func() (err error) {
		w.locked(func(h *history) {
			if len(h.events) < before+minProgress || h.position < list.Metadata.ResourceVersion {
				err = fmt.Errorf("no progress: %d new events, up to version %d of %d", len(h.events)-before, h.position, list.Metadata.ResourceVersion)
			}
		})
		return err
	})
	if err == nil {
		w.locked(func(h *history) { err = h.checkEvents() })
	}
	return err
}

// String returns the totals so far.
func (w *Workload) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return fmt.Sprintf("%d writes acknowledged, %d failed, %d events, %d lists by the watcher", len(w.history.writes), w.failed, len(w.history.events), len(w.history.gaps))
}
