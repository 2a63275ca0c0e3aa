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
	electiongw "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb/gw"
	lockgw "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb/gw"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
)

// newGateway returns what serves plain HTTP on the port: etcd's calls as JSON under /v3/, and the few addresses beside them that
// monitoring and clients ask. conn leads to the server itself.
func (s *Server) newGateway(ctx context.Context, conn *grpc.ClientConn) (http.Handler, error) {
	calls := runtime.NewServeMux(runtime.WithMarshalerOption(runtime.MIMEWildcard, &runtime.HTTPBodyMarshaler{Marshaler: &runtime.JSONPb{
		MarshalOptions:   protojson.MarshalOptions{UseProtoNames: true},
		UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: true},
	}}))
	for _, add := range []func(context.Context, *runtime.ServeMux, *grpc.ClientConn) error{
		gw.RegisterKVHandler, gw.RegisterWatchHandler, gw.RegisterLeaseHandler, gw.RegisterClusterHandler, gw.RegisterMaintenanceHandler, gw.RegisterAuthHandler,
		lockgw.RegisterLockHandler, electiongw.RegisterElectionHandler,
	} {
		if err := add(ctx, calls, conn); err != nil {
			return nil, err
		}
	}
	all := http.NewServeMux()
	all.Handle("/v3/", calls)
	all.Handle("POST /v3/watch", firstWatchRequest(calls))
	all.HandleFunc("GET /version", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, http.StatusOK, map[string]string{"etcdserver": Version, "etcdcluster": Version, "storage": Version})
	})
	all.Handle("GET /metrics", s.serveMetrics())
	all.Handle("/v3beta/", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { // its name in etcd 3.3
		r.URL.Path = "/v3/" + strings.TrimPrefix(r.URL.Path, "/v3beta/")
		all.ServeHTTP(w, r)
	}))
	s.addProbes(all)
	all.HandleFunc("/v1/", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "this port is etcd's API: use the address of --api", http.StatusNotFound)
	})
	return all, nil
}

// firstWatchRequest refuses a stream of watches that does not begin with a request. etcd's generated code only logs that, and its
// caller waits for ever.
func firstWatchRequest(calls *runtime.ServeMux) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		in, out := runtime.MarshalerForRequest(calls, r)
		var read bytes.Buffer
		var first pb.WatchRequest
		err := in.NewDecoder(io.TeeReader(r.Body, &read)).Decode(&first)
		if err == nil && first.RequestUnion == nil {
			err = errors.New("the request asks for nothing")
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

func answer(w http.ResponseWriter, code int, fields map[string]string) {
	if w.Header().Get("Content-Type") == "" {
		w.Header().Set("Content-Type", "application/json")
	}
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(fields)
}

// rejectBrowsers refuses what a browser sends for a web page: any page could write here otherwise, on the machine of whoever looks at it.
func rejectBrowsers(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Origin") != "" {
			answer(w, http.StatusForbidden, map[string]string{"error": "web pages may not use etcd's API: use Trivet's own"})
			return
		}
		if r.Method != http.MethodOptions { // which is answered, and allows nothing
			next.ServeHTTP(w, r)
		}
	})
}
