package etcdapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"trivet/raftnode"
)

// Health endpoints for load balancers and Kubernetes, with the parameters and check names of etcd 3.7 (package
// etcdhttp). Liveness probes must pass without a quorum, or they would restart the surviving members.

// check is a named health check. It passes if failures returns nothing.
type check struct {
	name     string
	failures func(context.Context) []string
}

func (s *Server) addProbes(mux *http.ServeMux) {
	mux.HandleFunc("GET /health", s.serveHealth)
	for path, checks := range map[string][]check{
		"/livez": {{"serializable_read", s.hasFailed}}, // not checkSerializableRead: a restart would not help a member that awaits its first entry
		"/readyz": {
			{"data_corruption", s.hasFailed}, // a member that has diverged takes itself out of service
			{"serializable_read", s.checkSerializableRead},
			{"linearizable_read", func(context.Context) []string { return s.notReady() }},
			{"non_learner", func(context.Context) []string { return nil }}, // always passes: unlike an etcd learner, a replica serves every call
		},
	} {
		mux.Handle("GET "+path, probe(checks...))
		for _, c := range checks {
			mux.Handle("GET "+path+"/"+c.name, probe(c))
		}
	}
}

func (s *Server) serveHealth(w http.ResponseWriter, r *http.Request) {
	var reasons []string
	if r.URL.Query().Get("serializable") == "true" { // used as a liveness probe
		reasons = s.hasFailed(r.Context())
	} else {
		reasons = s.notReady()
	}
	code := http.StatusOK
	if len(reasons) > 0 {
		code = http.StatusServiceUnavailable
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	writeJSON(w, code, map[string]string{"health": strconv.FormatBool(len(reasons) == 0), "reason": strings.Join(reasons, "; ")})
}

// probe runs the checks that ?exclude= does not name. It lists them if one fails, or with ?verbose.
func probe(checks ...check) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		query, failed := r.URL.Query(), false
		var list strings.Builder
		for _, c := range checks {
			if slices.Contains(query["exclude"], c.name) {
				continue
			}
			if reasons := c.failures(r.Context()); len(reasons) > 0 {
				failed = true
				fmt.Fprintf(&list, "[-]%s failed: %s\n", c.name, strings.Join(reasons, "; "))
			} else {
				fmt.Fprintf(&list, "[+]%s ok\n", c.name)
			}
		}
		switch {
		case failed:
			http.Error(w, list.String(), http.StatusServiceUnavailable)
		case query.Has("verbose"):
			fmt.Fprintln(w, list.String()+"ok")
		default:
			fmt.Fprintln(w, "ok")
		}
	}
}

// hasFailed returns a reason if the member has taken itself out of service.
func (s *Server) hasFailed(context.Context) []string {
	if s.node.Status().Failed != "" {
		return []string{"the member has failed: see trivet status"}
	}
	return nil
}

// probeTimeout is how long a probe waits for a read.
const probeTimeout = time.Second

// checkSerializableRead returns a reason if the member cannot serve a serializable read.
func (s *Server) checkSerializableRead(ctx context.Context) []string {
	select {
	case <-s.stopping:
		return []string{"the member is stopping"}
	default:
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if _, err := s.node.AwaitRead(ctx, raftnode.ReadOptions{Consistency: raftnode.Stale}); err != nil {
		return []string{"the member cannot serve reads yet: see trivet status"}
	}
	return nil
}
