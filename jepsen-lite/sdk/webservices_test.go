//go:build linux

package sdk

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"trivet/client"
	"trivet/internal/testing/testports"
)

// site is two instances of one of the services of docs/web-services.md. Requests alternate between them.
type site struct {
	*world
	urls     []string
	requests atomic.Int64
}

// browser keeps its cookies, which ignore the port.
type browser struct {
	site *site
	http.Client
}

func TestWebServices(t *testing.T) {
	for _, stack := range []string{"go", "express", "django"} {
		t.Run(stack, func(t *testing.T) {
			s := newSite(newWorld(t, false), stack)
			s.checkLogouts()
			s.checkCache()
			orders := s.loadThroughALeaderKill()
			s.checkOrders(orders)
			s.checkPeriods()
			s.checkOutage()
		})
	}
}

func newSite(w *world, stack string) *site {
	args := []string{"token", "create", "web", "--index", "orders"}
	for prefix := range strings.FieldsSeq("sessions cache rate schedules queues orders accounts ticks") {
		args = append(args, "--write", prefix+"/")
	}
	if stack == "django" {
		args = append(args, "--index", "sessions")
	}
	require.NoError(w, os.WriteFile(w.path("token"), []byte(w.trivet(args...)), 0o600))
	w.trivet("quota", "set", "cache/", "64KiB")
	for _, prefix := range []string{"sessions/", "rate/", "queues/"} {
		w.trivet("quota", "set", prefix, "16MiB")
	}
	s := &site{world: w}
	installed := os.Getenv("SDK_CHECK_INSTALLED")
	for i, first := range []string{w.leader, w.followers[0]} {
		cmd := exec.Command(filepath.Join(installed, "webservice"))
		switch stack {
		case "express":
			cmd = exec.Command("node", filepath.Join(installed, "web-service.cjs"))
		case "django":
			cmd = exec.Command("./serve")
			cmd.Dir = "../../sdk/python/examples/web_service"
		}
		address := testports.Address(w)
		_, port, err := net.SplitHostPort(address)
		require.NoError(w, err)
		process := w.startInstalled(fmt.Sprint(stack, i), cmd, w.endpoints(first), "PORT="+port)
		s.urls = append(s.urls, "http://"+address)
		require.NoError(w, process.Await(w.ctx, func() error {
			_, _, err := s.newBrowser().send("GET", "http://"+address+"/ready")
			return err
		}))
	}
	return s
}

func (s *site) newBrowser() *browser {
	jar, _ := cookiejar.New(nil)
	return &browser{s, http.Client{Jar: jar}}
}

// copyBrowser returns a browser that has stolen the cookies, and so does not see them being removed.
func (b *browser) copyBrowser(change func(value string) string) *browser {
	other := b.site.newBrowser()
	u, _ := url.Parse(b.site.urls[0])
	cookies := b.Jar.Cookies(u)
	require.NotEmpty(b.site, cookies)
	for _, cookie := range cookies {
		cookie.Value = change(cookie.Value)
	}
	other.Jar.SetCookies(u, cookies)
	return other
}

func unchanged(value string) string { return value }

func (b *browser) send(method, url string) (status int, body string, err error) {
	request, err := http.NewRequestWithContext(b.site.ctx, method, url, nil)
	if err != nil {
		return 0, "", err
	}
	request.Close = true // uWSGI closes connections without notice
	response, err := b.Do(request)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	return response.StatusCode, string(data), err
}

// try sends a request such as "GET /me" to the next instance, and fails unless it gets one of the statuses.
func (b *browser) try(request string, statuses ...int) (status int, body string, err error) {
	method, path, _ := strings.Cut(request, " ")
	status, body, err = b.send(method, b.site.urls[b.site.requests.Add(1)%2]+path)
	if err == nil && !slices.Contains(statuses, status) {
		err = fmt.Errorf("%s: got %d instead of %v: %.300s", request, status, statuses, body)
	}
	return status, body, err
}

func (b *browser) expect(request string, status int) (body string) {
	b.site.Helper()
	_, body, err := b.try(request, status)
	require.NoError(b.site, err)
	return body
}

func (s *site) login(user string) *browser {
	b := s.newBrowser()
	b.expect("POST /login/"+user, 200)
	return b
}

func (s *site) items(prefix string) (items []client.Item) {
	for item, err := range s.admin.List(s.ctx, client.Prefix(prefix)) {
		require.NoError(s, err)
		items = append(items, item)
	}
	return items
}

func (s *site) put(key, value string) {
	_, err := s.admin.Put(s.ctx, key, []byte(value))
	require.NoError(s, err)
}

func (s *site) checkLogouts() {
	s.newBrowser().expect("GET /me", 401)
	ann, phone, bob := s.login("ann"), s.login("ann"), s.login("bob")
	stored := s.items("sessions/")
	for range 4 {
		require.Contains(s, ann.expect("GET /me", 200), "ann")
	}
	require.Equal(s, stored, s.items("sessions/"), "page views write nothing")
	for _, malformed := range []string{"%00%ff/../x", strings.Repeat("a", 5000)} {
		ann.copyBrowser(func(string) string { return malformed }).expect("GET /me", 401)
	}

	thief := ann.copyBrowser(unchanged)
	ann.expect("POST /logout-all", 200)
	for _, b := range []*browser{thief, phone} {
		b.expect("GET /me", 401)
	}
	bob.expect("GET /me", 200)

	tab, thief := bob.copyBrowser(unchanged), bob.copyBrowser(unchanged)
	var slow errgroup.Group
	slow.Go(func() error { _, _, err := tab.try("POST /slow", 200, 400); return err }) // Django reports the logout
	s.eventually("the slow request", func() bool { return len(s.items("orders/slow-started")) > 0 })
	bob.expect("POST /logout", 200)
	s.put("orders/slow-finish", "{}")
	require.NoError(s, slow.Wait())
	for _, b := range []*browser{tab, thief} {
		b.expect("GET /me", 401)
	}
	_, err := s.admin.DeleteRange(s.ctx, client.Prefix("orders/slow-"))
	require.NoError(s, err)
}

func (s *site) checkCache() {
	b := s.newBrowser()
	require.Equal(s, b.expect("GET /price/mug", 200), b.expect("GET /price/mug", 200))
	s.trivet("quota", "set", "cache/", "500")
	for i := range 10 {
		request := fmt.Sprint("GET /price/", i)
		require.Equal(s, b.expect(request, 200), b.expect(request, 200), "a full cache makes room")
	}
}

// loadThroughALeaderKill returns the number of orders. Every request must succeed.
func (s *site) loadThroughALeaderKill() int {
	const users, rounds, limit = 4, 20, 50
	s.put("accounts/a", `{"balance":1000}`)
	s.put("accounts/b", `{"balance":0}`)
	var group errgroup.Group
	var begun, admitted atomic.Int64
	for user := range users {
		b := s.login(fmt.Sprint("user", user))
		group.Go(func() error {
			for range rounds {
				id := begun.Add(1)
				if id == users*rounds/3 {
					if err := s.cluster.Kill(s.leader); err != nil {
						return err
					}
				}
				for _, request := range []string{"GET /me", "GET /price/pen", fmt.Sprint("POST /orders/ann/", id), "POST /transfer/a/b"} {
					if _, _, err := b.try(request, 200); err != nil {
						return err
					}
				}
				status, _, err := b.try("GET /limited/ann", 200, 429)
				if err != nil {
					return err
				}
				if status == 200 {
					admitted.Add(1)
				}
			}
			return nil
		})
	}
	require.NoError(s, group.Wait())
	require.EqualValues(s, limit, admitted.Load())
	accounts := s.items("accounts/")
	require.JSONEq(s, fmt.Sprintf(`{"balance":%d}`, 1000-users*rounds), string(accounts[0].Value))
	require.JSONEq(s, fmt.Sprintf(`{"balance":%d}`, users*rounds), string(accounts[1].Value))
	return users * rounds
}

func (s *site) checkOrders(count int) {
	s.eventually("the mails", func() bool { return len(s.items("queues/mail/data/")) == 0 })
	s.put("orders/priced", `{"currency":"USD"}`)
	for i := range 150 { // more than one batch
		s.put(fmt.Sprint("orders/old", i), "{}")
	}
	b := s.newBrowser()
	b.expect("POST /migrate", 200)
	for _, item := range s.items("orders/") {
		require.Contains(s, string(item.Value), map[bool]string{true: "USD", false: "EUR"}[item.Key == "orders/priced"], item.Key)
	}
	seen := map[string]bool{}
	for query := ""; ; {
		var page struct {
			Items []struct {
				ID    string
				Mails int
			}
			Next string
		}
		require.NoError(s, json.Unmarshal([]byte(b.expect("GET /orders/ann"+query, 200)), &page))
		for _, order := range page.Items {
			require.False(s, seen[order.ID], order.ID)
			require.Equal(s, 1, order.Mails, order.ID)
			seen[order.ID] = true
		}
		if query = "?after=" + url.QueryEscape(page.Next); page.Next == "" {
			break
		}
	}
	require.Len(s, seen, count)
}

// checkPeriods checks that the schedule has survived the leader. An election may have skipped a period.
func (s *site) checkPeriods() {
	before := len(s.items("ticks/"))
	s.eventually("two more periods", func() bool { return len(s.items("ticks/")) >= before+2 })
	for _, item := range s.items("ticks/") {
		start, err := strconv.ParseInt(strings.TrimPrefix(item.Key, "ticks/"), 10, 64)
		require.NoError(s, err)
		require.Zero(s, start%2000, item.Key)
		require.WithinDuration(s, time.Now(), time.UnixMilli(start), 2*patience)
		require.Equal(s, "1", string(item.Value), item.Key)
	}
}

func (s *site) checkOutage() {
	ann := s.login("ann")
	require.NoError(s, s.cluster.Kill(s.followers[0]))
	_, _, err := ann.try("GET /me", 500, 503)
	require.NoError(s, err, "an outage is no logout")
}
