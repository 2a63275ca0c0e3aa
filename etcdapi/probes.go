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

// The paths that load balancers and Kubernetes probe, with the parameters and the names of checks that etcd 3.7 has
// (its package etcdhttp). A probe that leaves out the need for a majority must pass without one, or it would
// restart the members that are left.

// check is one of etcd's checks. failures returns why it fails; nothing if it passes.
type check struct {
	name     string
	failures func(context.Context) []string
}

func (s *Server) addProbes(mux *http.ServeMux) {
	mux.HandleFunc("GET /health", s.serveHealth)
	for path, checks := range map[string][]check{
		"/livez": {{"serializable_read", s.hasFailed}}, // a restart would not help one that waits for its first entry
		"/readyz": {
			{"data_corruption", s.hasFailed}, // a member whose state differs takes itself out of service
			{"serializable_read", s.cannotReadAlone},
			{"linearizable_read", func(context.Context) []string { return s.notReady() }},
			{"non_learner", func(context.Context) []string { return nil }}, // a replica serves every call, unlike a learner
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
	if r.URL.Query().Get("serializable") == "true" { // which is probed for liveness
		reasons = s.hasFailed(r.Context())
	} else {
		reasons = s.notReady()
	}
	code := http.StatusOK
	if len(reasons) > 0 {
		code = http.StatusServiceUnavailable
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	answer(w, code, map[string]string{"health": strconv.FormatBool(len(reasons) == 0), "reason": strings.Join(reasons, "; ")})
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

// hasFailed returns a reason if the node has taken itself out of service.
func (s *Server) hasFailed(context.Context) []string {
	if s.node.Status().Failed != "" {
		return []string{"the node has failed: see trivet status"}
	}
	return nil
}

// probeTime is how long a probe waits for a read.
const probeTime = time.Second

// cannotReadAlone returns a reason if the node serves no serializable read now.
func (s *Server) cannotReadAlone(ctx context.Context) []string {
	select {
	case <-s.stopping:
		return []string{"the node is stopping"}
	default:
	}
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	if _, err := s.node.AwaitRead(ctx, raftnode.ReadOptions{Consistency: raftnode.Stale}); err != nil {
		return []string{"the node has no state to read: see trivet status"}
	}
	return nil
}
