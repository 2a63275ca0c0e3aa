package haproxy

import (
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"text/template"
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
	// Key is the HAProxy expression for the routing key, such as req.hdr(X-Key). If it is empty, requests
	// go to any instance.
	Key string
	// RetryBroken retries aborted requests. The service must deduplicate them by Idempotency-Key.
	RetryBroken bool
}

// check refuses the usual mistakes that HAProxy would read as something else. Whether Key is a valid expression is for HAProxy to say.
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
	case s.Key != "" && s.MapDir == "":
		return errors.New("routing by key requires a map directory")
	case strings.ContainsFunc(s.Key, unicode.IsControl):
		return fmt.Errorf("the key %q contains a control character", s.Key)
	case strings.Contains(strings.ReplaceAll(s.Key, `\#`, ""), "#"):
		return fmt.Errorf(`the key %q has a #, which would begin a comment: write \#`, s.Key)
	}
	return nil
}

// endsWord reports whether a character has a meaning of its own in HAProxy's configuration.
func endsWord(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`#\"'`, r) }

// Write writes the whole configuration. The error names a setting that cannot work.
func (s Settings) Write(w io.Writer) error {
	if err := s.check(); err != nil {
		return err
	}
	host, port, err := net.SplitHostPort(s.Bind)
	first, perr := strconv.Atoi(port)
	if err != nil || perr != nil {
		return fmt.Errorf("%q is not HOST:PORT", s.Bind)
	}
	return configuration.Execute(w, struct {
		Settings
		BindAt func(i int) string
		MapOf  func(pool string) string
	}{s,
		func(i int) string { return net.JoinHostPort(host, strconv.Itoa(first+i)) },
		func(pool string) string { return filepath.Join(s.MapDir, pool+".map") },
	})
}

var configuration = template.Must(template.New("").Parse(`# HAProxy ` + oldest + ` or later, with "trivet pool haproxy" beside it, which fills the slots.
global
    # Keep the user, group, chroot and log that your system's configuration has.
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
    # A reload closes no connection that a caller is about to use.
    option idle-close-on-response
{{- if .StateFile}}
    load-server-state-from-file global
{{- end}}
    # A request that did not get through goes to another instance.
    retries 10
    option redispatch 1
{{- if .RetryBroken}}
    # So does one that was broken off, whether or not it was applied before. This is right only where
    # the service passes the header Idempotency-Key on to Trivet with its writes, which are applied once
    # then. The body must fit tune.bufsize (16 KiB, the headers included).
    retry-on conn-failure empty-response
{{- else}}
    retry-on conn-failure
{{- end}}
{{range $i, $b := .Backends}}
frontend {{$b.Name}}
    bind {{call $.BindAt $i}}
{{- if $.RetryBroken}}
    http-request set-header Idempotency-Key %[uuid] unless { req.hdr(Idempotency-Key) -m found }
{{- end}}
    # This header is reserved for requests forwarded between instances.
    http-request del-header Trivet-Routed
    default_backend {{$b.Name}}

backend {{$b.Name}}
    balance roundrobin
    # A draining instance returns 404 and finishes its requests in flight.
    option httpchk GET {{$.Health}}
    http-check disable-on-404
    timeout check 500ms
    default-server check inter 500ms fastinter 200ms fall 3{{if $.RetryBroken}} on-marked-down shutdown-sessions{{end}}
{{- if $.Key}}
    # The requests of a key go to the instance that owns its partition, with the guard by which
    # Trivet refuses the writes of one that owned it before.
    http-request del-header Trivet-Owner
    http-request set-var(txn.partitions) str(` + countKey + `),map({{call $.MapOf $b.Pool}})
    http-request set-var(txn.partition) {{$.Key}},crc32,mod(txn.partitions)
    http-request set-var(txn.owner) var(txn.partition),concat(/,txn.partitions),map({{call $.MapOf $b.Pool}})
    http-request set-header Trivet-Owner {{$b.Pool}}/%[var(txn.partition)]=%[var(txn.owner),field(2,:)] if { var(txn.owner) -m found }
    use-server %[var(txn.owner),field(1,:)] if { var(txn.owner) -m found }
{{- end}}
    server-template {{$b.Prefix}} {{$.Slots}} 127.0.0.1:1 disabled
{{end}}`))
