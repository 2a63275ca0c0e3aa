package etcdapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	electiongw "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb/gw"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	lockgw "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb/gw"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// newGateway returns the handler for non-gRPC requests: the JSON gateway under /v3/, and the version, metrics
// and health endpoints.
func (s *Server) newGateway(ctx context.Context) (http.Handler, error) {
	calls := runtime.NewServeMux(runtime.WithMarshalerOption(runtime.MIMEWildcard, &runtime.HTTPBodyMarshaler{Marshaler: &runtime.JSONPb{
		UseProtoNames:  true,
		DiscardUnknown: true,
	}}))
	conn := s.newLocalConn()
	if err := errors.Join(
		gw.RegisterKVHandlerClient(ctx, calls, pb.NewKVClient(conn)),
		gw.RegisterWatchHandlerClient(ctx, calls, pb.NewWatchClient(conn)),
		gw.RegisterLeaseHandlerClient(ctx, calls, pb.NewLeaseClient(conn)),
		gw.RegisterClusterHandlerClient(ctx, calls, pb.NewClusterClient(conn)),
		gw.RegisterMaintenanceHandlerClient(ctx, calls, pb.NewMaintenanceClient(conn)),
		gw.RegisterAuthHandlerClient(ctx, calls, pb.NewAuthClient(conn)),
		lockgw.RegisterLockHandlerClient(ctx, calls, v3lockpb.NewLockClient(conn)),
		electiongw.RegisterElectionHandlerClient(ctx, calls, v3electionpb.NewElectionClient(conn)),
	); err != nil {
		return nil, err
	}
	all := http.NewServeMux()
	all.Handle("/v3/", calls)
	all.Handle("POST /v3/watch", firstWatchRequest(calls))
	all.HandleFunc("GET /version", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, map[string]string{"etcdserver": Version, "etcdcluster": Version, "storage": Version})
	})
	all.Handle("GET /metrics", s.serveMetrics())
	all.Handle("/v3beta/", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { // the prefix used by etcd 3.3
		r.URL.Path = "/v3/" + strings.TrimPrefix(r.URL.Path, "/v3beta/")
		all.ServeHTTP(w, r)
	}))
	s.addProbes(all)
	all.HandleFunc("/v1/", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "this port serves the etcd API: use the address of --api", http.StatusNotFound)
	})
	return all, nil
}

// firstWatchRequest rejects a watch stream whose first request is invalid. etcd's generated code only logs the
// error and leaves the client waiting.
func firstWatchRequest(calls *runtime.ServeMux) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		in, out := runtime.MarshalerForRequest(calls, r)
		var read bytes.Buffer
		var first pb.WatchRequest
		err := in.NewDecoder(io.TeeReader(r.Body, &read)).Decode(&first)
		if err == nil && first.RequestUnion == nil {
			err = errors.New("the watch request is empty")
		}
		if err != nil {
			err = status.Errorf(codes.InvalidArgument, `%v; send JSON such as {"create_request":{"key":"Zm9v"}}, with keys in base64`, err)
			runtime.HTTPError(r.Context(), calls, out, w, r, err)
			return
		}
		r.Body = struct {
			io.Reader
			io.Closer
		}{io.MultiReader(&read, r.Body), r.Body}
		calls.ServeHTTP(w, r)
	})
}

func writeJSON(w http.ResponseWriter, code int, fields map[string]string) {
	if w.Header().Get("Content-Type") == "" {
		w.Header().Set("Content-Type", "application/json")
	}
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(fields)
}

// rejectBrowsers rejects requests from web pages, which it recognizes by their Origin header. Otherwise any
// site could write to a member that its visitor can reach.
func rejectBrowsers(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Origin") != "" {
			writeJSON(w, http.StatusForbidden, map[string]string{"error": "the etcd API does not accept requests from web pages: use the HTTP API"})
			return
		}
		if r.Method != http.MethodOptions { // OPTIONS succeeds, without CORS headers
			next.ServeHTTP(w, r)
		}
	})
}
