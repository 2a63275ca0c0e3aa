package haproxy

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"text/template"
	"time"
	"unicode"
)

// Settings are the parameters of a generated HAProxy configuration.
type Settings struct {
	Socket, StateFile string
	// MapDir is the directory of the partition maps. It is used only with Key.
	MapDir   string
	Backends []Backend
	// Slots is the maximum number of instances per pool.
	Slots int
	// Bind is the first pool's listen address. Other pools use consecutive ports.
	Bind string
	// Health is the health check path.
	Health string
	// HealthTimeout is how long a health check may take.
	HealthTimeout time.Duration
	// Key is the HAProxy expression for the routing key, such as req.hdr(X-Key). If it is empty, requests
	// go to any instance.
	Key string
	// RetryBroken retries aborted requests. The service must deduplicate them by Idempotency-Key.
	RetryBroken bool
	// Wait makes a request that has a routing key wait while its partition moves or its owner is down. If Key
	// is set, RetryBroken implies Wait.
	Wait bool
}

// check rejects settings that are invalid or that HAProxy would misparse. The syntax of Key is left to HAProxy.
func (s Settings) check() error {
	paths := []string{s.Socket, s.StateFile}
	if s.Key != "" {
		paths = append(paths, s.MapDir)
	}
	for _, path := range paths {
		if strings.ContainsFunc(path, endsWord) || strings.ContainsAny(path, ",();") {
			return fmt.Errorf("HAProxy cannot parse the path %q: choose one without spaces, quotes or any of #\\,();", path)
		}
	}
	switch {
	case s.Socket == "":
		return errors.New("the path of HAProxy's socket is empty")
	case !strings.HasPrefix(s.Health, "/") || strings.ContainsFunc(s.Health, endsWord):
		return fmt.Errorf("%q is not a path for health checks, such as /healthz", s.Health)
	case s.HealthTimeout < time.Millisecond || s.HealthTimeout > time.Hour:
		return fmt.Errorf("the health check timeout %v is not between 1ms and 1h", s.HealthTimeout)
	case s.Wait && s.Key == "":
		return errors.New("waiting for an owner requires a routing key")
	case s.Key != "" && s.MapDir == "":
		return errors.New("routing by key requires a map directory")
	case strings.ContainsFunc(s.Key, unicode.IsControl):
		return fmt.Errorf("the key %q contains a control character", s.Key)
	case strings.Contains(strings.ReplaceAll(s.Key, `\#`, ""), "#"):
		return fmt.Errorf(`the key %q has a #, which would begin a comment: write \#`, s.Key)
	}
	return nil
}

// endsWord reports whether r is whitespace, a quote, an escape or a comment character in HAProxy's
// configuration.
func endsWord(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`#\"'`, r) }

// Write writes a complete HAProxy configuration, or returns an error that names an invalid setting.
func (s Settings) Write(w io.Writer) error {
	if err := s.check(); err != nil {
		return err
	}
	host, port, err := net.SplitHostPort(s.Bind)
	first, perr := strconv.Atoi(port)
	switch {
	case err != nil || perr != nil:
		return fmt.Errorf("%q is not HOST:PORT", s.Bind)
	case strings.ContainsFunc(host, endsWord):
		return fmt.Errorf("HAProxy cannot parse the host of the address %q", s.Bind)
	case first < 1 || first > 65536-len(s.Backends):
		return fmt.Errorf("each pool needs a port between 1 and 65535, counting up from %q", s.Bind)
	}
	s.Key, s.Wait = canonicalKey(s.Key), s.Key != "" && (s.Wait || s.RetryBroken)
	type section struct {
		Backend
		Bind, Map, Route, Slots string
	}
	var sections []section
	for i, b := range s.Backends {
		if slices.ContainsFunc(s.Backends[:i], func(other Backend) bool { return other.Name == b.Name }) {
			return fmt.Errorf("in a generated configuration, each pool needs a backend of its own, but two use %s", b.Name)
		}
		bind := net.JoinHostPort(host, strconv.Itoa(first+i))
		sections = append(sections, section{b, bind, filepath.Join(s.MapDir, b.Pool+".map"), s.routeAddress(b), slotsLine(b.Prefix, strconv.Itoa(s.Slots))})
	}
	return configuration.Execute(w, struct {
		Settings
		Sections    []section
		Undecodable string
	}{s, sections, undecodable(s.Key)})
}

// routeAddress returns the address of the socket through which HAProxy sends waiting requests to itself. On
// Linux it is an abstract socket, which also works after chroot.
func (s Settings) routeAddress(b Backend) string {
	if runtime.GOOS != "linux" {
		return "unix@" + s.Socket + "." + b.Name
	}
	return fmt.Sprintf("abns@trivet-%08x", crc32.ChecksumIEEE([]byte(s.Socket+" "+b.Name)))
}

const (
	// slotHost is the slots' placeholder host name, which is never resolved. HAProxy restores a server's
	// address from the state file only if the server has a host name.
	slotHost = "slot.invalid"
)

func slotsLine(prefix, count string) string {
	return "server-template " + prefix + " " + count + " " + slotHost + ":1 init-addr last,127.0.0.1 disabled"
}

// configuration is the template of a generated configuration.
//
// HAProxy evaluates rules once per request, not per retry. To wait for an owner, a request therefore passes
// through HAProxy twice: the second pass responds with 425 until there is an owner, and the first pass retries.
// Only a request that fits HAProxy's buffer can be retried.
//
// For the same reason, the second pass must not itself retry an aborted request that may wait. It would return to the same owner,
// whose kernel still accepts connections if the process hangs.
//
// The wait for a chunked body is a tcp-request rule, because wait-for-body would reject a slow stream with 408.
// HAProxy has no sample that says whether a body is complete, so the duration of that wait decides.
// The mark for such a body is a suffix of Trivet-Route's last field, which HAProxy drops when it reads that field as a number
// or a table key. As a field of its own, the mark would be taken for the request's ID during a reload that adds RetryBroken.
var configuration = template.Must(template.New("").Parse(`# HAProxy ` + oldestVersion + ` or later, with "trivet pool haproxy" beside it, which fills the slots.
global
    # Keep the user, group, chroot and log that your system's configuration has.
    # For trivet-haproxy.service, add "group haproxy" to the socket.
    stats socket {{.Socket}} mode 660 level admin expose-fd listeners
{{- if .StateFile}}
    # Written by "trivet pool haproxy": a reload, or a start without Trivet, finds the instances here.
    server-state-file {{.StateFile}}
{{- end}}

defaults
    mode http
    timeout connect 1s
    timeout client 30s
    timeout server 30s
    # WebSockets may be idle for this long.
    timeout tunnel 1h
    # A reload closes no connection that a caller is about to use.
    option idle-close-on-response
{{range .Sections}}
frontend {{.Name}}:in
    bind {{.Bind}}
    option forwardfor
{{- if or $.RetryBroken $.Wait}}
    # Many clients send even a small JSON body in chunks. One that is incomplete after a second is treated as a stream.
    acl trivet_chunked req.hdr(transfer-encoding) -m found
    acl trivet_json req.hdr(content-type),field(1,;),rtrim(\ ) -i -m end /json +json
    tcp-request inspect-delay 1s
    tcp-request content set-var(txn.began,ifnotexists) date(0,ms) if trivet_chunked trivet_json !{ req.hdr(expect) -m found }
    # HAProxy waits at this rule until the body is complete or too large, or long headers leave no room for it.
    tcp-request content unset-var(txn.began) if { var(txn.began) -m found } { req.body -m len gt 8192 }
    acl trivet_long req.hdrs -m len gt 5120
    acl trivet_long url -m len gt 1024
    http-request set-var(txn.buffered) str(/buffered) if { date(0,ms),sub(txn.began) lt 900 } { req.body_len le 8192 } !trivet_long
{{- end}}
    # Only HAProxy and the instances may set these headers.
    http-request del-header Trivet-Routed
{{- if $.RetryBroken}}
    http-request set-header Idempotency-Key %[uuid] unless { req.hdr(Idempotency-Key) -m found }
{{- end}}
{{- if or $.RetryBroken $.Wait}}
    # A request can be retried only if all of it is in the buffer.
    http-request wait-for-body time 10s if { req.hdr_val(content-length) 1:8192 }
{{- end}}
{{- with $.Undecodable}}
    # A key with invalid percent-encoding has no partition.
    http-request deny deny_status 400 if {{.}}
{{- end}}
{{- if $.Wait}}
    use_backend {{.Name}}:wait if { {{$.Key}} -m len gt 0 }
{{- end}}
    default_backend {{.Name}}
{{if $.Wait}}
# Retries a request with a key until its partition has an owner.
backend {{.Name}}:wait
    # Counts requests in flight by partition, so that a handover can wait for them.
    stick-table type integer size 8k expire 1m store conn_cur
    retries 20000
    retry-on 425{{if $.RetryBroken}} empty-response{{end}}
    timeout server 1h
    http-request set-var(txn.hash) {{$.Key}},crc32
    http-request set-var(txn.wait) str(` + waitKey + `),map({{.Map}},15)
    http-request set-header Trivet-Route %[var(txn.hash)]:%[date,add(txn.wait)]{{if $.RetryBroken}}:%[uuid]{{end}}%[var(txn.buffered)]
    http-response set-status 503 if { status 425 }
    server route {{.Route}}

frontend {{.Name}}:route
    bind {{.Route}}
    http-request set-var(txn.hash) req.hdr(Trivet-Route),field(1,:)
    http-request set-var(txn.deadline) req.hdr(Trivet-Route),field(2,:)
{{- if $.RetryBroken}}
    # Counts each request's passes to its owner, and in gpc0 those whose connection was refused.
    # An entry must outlast a hang, and each open connection holds one.
    stick-table type string len 36 size 100k expire 11m store http_req_cnt,gpc0
    http-request set-var(txn.id) req.hdr(Trivet-Route),field(3,:)
{{- end}}
    acl large req.hdr_val(content-length) gt 8192
    acl large req.hdr(transfer-encoding) -m found
    acl buffered req.hdr(Trivet-Route) -m end /buffered
    acl in_time date,sub(txn.deadline) lt 0
    http-request set-var(txn.may_wait) bool(1) if !large in_time || buffered in_time
    http-request del-header Trivet-Route
    default_backend {{.Name}}
{{end}}
backend {{.Name}}
    balance roundrobin
{{- if $.StateFile}}
    load-server-state-from-file global
{{- end}}
    # A request that did not get through is retried, on another instance unless it has a token.
    retries {{if $.Wait}}3{{else}}10{{end}}
    option redispatch 1
{{- if $.RetryBroken}}
    # So is one that was aborted, even if it was applied. This is safe only if the service passes
    # the Idempotency-Key header on to Trivet with its writes, or records it with UpdateOnce.
    retry-on conn-failure empty-response
{{- else}}
    retry-on conn-failure
{{- end}}
    # A draining instance returns 404 and finishes its requests in flight.
    option httpchk GET {{$.Health}}
    http-check disable-on-404
    timeout check {{$.HealthTimeout.Milliseconds}}ms
    default-server check inter 1s fastinter 500ms downinter 500ms fall 2 rise 1{{if $.RetryBroken}} on-marked-down shutdown-sessions{{end}}
{{- if $.Key}}
    # A request with a key goes to the owner of its partition, with the token that guards its writes.
    # It goes to no other instance, even on a retry or if the owner is down.
{{- if $.Wait}}
    acl keyed var(txn.hash) -m found
{{- else}}
    # Writes in flight when a partition moves get 412. To avoid that, generate this with --wait-for-owner.
    acl keyed {{$.Key}} -m len gt 0
    http-request set-var(txn.hash) {{$.Key}},crc32 if keyed
{{- end}}
    force-persist if keyed
    http-request del-header Trivet-Owner
    http-request set-var(txn.partitions) str(` + countKey + `),map({{.Map}})
    http-request set-var(txn.partition) var(txn.hash),mod(txn.partitions)
    http-request set-var(txn.owner) var(txn.partition),concat(/,txn.partitions),map({{.Map}})
{{- if $.Wait}}
    acl may_wait var(txn.may_wait) -m found
    acl owned var(txn.owner) -m found
    acl moving var(txn.owner) -m end :wait
    # A handover does not wait for WebSockets or event streams. Some clients offer h2c or TLS with ordinary requests.
    acl upgrade req.hdr(upgrade) -m found
    acl offer req.hdr(upgrade) -i -m beg h2 tls/
    acl events req.fhdr(accept) -i -m beg text/event-stream
    http-request set-var(txn.long) bool(1) if upgrade !offer || METH_GET events
    acl long var(txn.long) -m found
    http-request track-sc2 var(txn.partition) table {{.Name}}:wait if owned !long !moving || owned !long !may_wait
    # A handover may have begun just before the request was counted.
    http-request set-var(txn.owner) var(txn.partition),concat(/,txn.partitions),map({{.Map}})
    timeout tarpit 50ms
    http-request tarpit deny_status 425 if may_wait !owned || may_wait moving
    # Status 425 is reserved for retries. It replaces the 503 for an owner that refuses connections.
    http-response set-var(txn.responded) bool(1)
    http-response set-status 503 if keyed { status 425 }
    acl responded var(txn.responded) -m found
{{- if $.RetryBroken}}
    http-after-response set-var(txn.refused) sc1_inc_gpc0 if keyed !responded { status 503 }
{{- end}}
    http-after-response set-status 425 if may_wait owned !responded { status 503 }
{{- if $.RetryBroken}}
    # It also replaces the 502 for an aborted request, and a 503 or 504 if the owner has since been replaced or is
    # down, so that the retry looks up the owner again.
    http-request disable-l7-retry if may_wait
    acl same_owner var(txn.partition),concat(/,txn.partitions),map({{.Map}},none),strcmp(txn.owner) eq 0
    http-after-response set-status 425 if may_wait owned !responded { status 502 } { var(txn.pass) -m int lt 19 }
    http-after-response set-status 425 if may_wait owned { status 503 504 } !same_owner
    # A request may crash its handler, so it is delivered at most four times: in passes 1, 7, 13 and 19. The passes
    # in between pause, because a dying process resets its connections one by one.
    http-request track-sc1 var(txn.id) table {{.Name}}:route if keyed
    http-request set-var(txn.refused) sc1_get_gpc0
    http-request set-var(txn.pass) sc1_http_req_cnt,sub(txn.refused)
    http-request deny deny_status 502 if { var(txn.pass) -m int gt 19 }
    # It may also block each instance that it reaches, so a third delivery must precede its deadline.
    http-request deny deny_status 502 if { var(txn.pass) -m int gt 7 } { date,sub(txn.deadline) ge 0 }
    http-request tarpit deny_status 425 if { var(txn.pass),add(5),mod(6) gt 0 }
{{- end}}
{{- end}}
    # Without an owner, nothing would guard the request's writes.
    http-request deny deny_status 503 if keyed !{ var(txn.owner) -m found }
    http-request set-header Trivet-Owner {{.Pool}}/%[var(txn.partition)]=%[var(txn.owner),field(2,:)] if { var(txn.owner) -m found }
    use-server %[var(txn.owner),field(1,:)] if { var(txn.owner) -m found }
{{- end}}
    # HAProxy restores a slot's address only if the slot has a host name. This one is never resolved.
    {{.Slots}}
{{end}}`))
