package etcdapi

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// The paths that load balancers and Kubernetes probe, with the parameters and the names of checks that etcd 3.7 has
// (server/etcdserver/api/etcdhttp/health.go). A probe that leaves out the need for a majority must pass without one, or it would
// restart the members that are left.

// check is one of etcd's checks. failures returns why it fails; nothing if it passes.
type check struct {
	name     string
	failures func() []string
}

func (s *Server) addProbes(mux *http.ServeMux) {
	mux.HandleFunc("GET /health", s.serveHealth)
	alone := check{"serializable_read", s.outOfService}
	for path, checks := range map[string][]check{
		"/livez": {alone},
		"/readyz": {
			{"data_corruption", s.outOfService}, // a member whose state differs takes itself out of service
			alone,
			{"linearizable_read", s.notReady},
			{"non_learner", func() []string { return nil }}, // a replica serves every call, unlike a learner
		},
	} {
		mux.Handle("GET "+path, probe(checks...))
		for _, c := range checks {
			mux.Handle("GET "+path+"/"+c.name, probe(c))
		}
	}
}

func (s *Server) serveHealth(w http.ResponseWriter, r *http.Request) {
	failures := s.notReady
	if r.URL.Query().Get("serializable") == "true" {
		failures = s.outOfService
	}
	reasons, code := failures(), http.StatusOK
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
			if reasons := c.failures(); len(reasons) > 0 {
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

// outOfService returns why the node serves not even serializable reads; nothing if it does.
func (s *Server) outOfService() []string {
	if s.node.Status().Failed != "" {
		return []string{"the node has failed: see trivet status"}
	}
	return nil
}
