package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

const testLimit = 40

func TestGo(t *testing.T) {
	t.Parallel()
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	s, err := openShop(t.Context(), cluster.Client(), testLimit)
	require.NoError(t, err)
	server := httptest.NewServer(s.routes())
	defer server.Close()
	ctx, stop := context.WithCancel(t.Context())
	var worker sync.WaitGroup
	defer worker.Wait()
	defer stop()
	worker.Go(func() { s.sendMail(ctx, func(mail) error { return nil }) })
	testRoutes(t, cluster, server.URL)
}

func needNode(t *testing.T) {
	if _, err := exec.LookPath("node"); err != nil {
		t.Skip("Node.js is not installed")
	}
}

func TestNode(t *testing.T) {
	needNode(t)
	t.Parallel()
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	testRoutes(t, cluster, startNode(t, cluster))
}

func TestAnExistingIndexIsKept(t *testing.T) {
	t.Parallel()
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	_, err := cluster.Client().CreateIndex(t.Context(), "orders", client.IndexSpec{Prefix: "orders/", Fields: []client.IndexField{
		{Field: "/customer", Type: client.IndexText}, {Field: "/status", Type: client.IndexText}, {Field: "/created", Type: client.IndexTime},
	}})
	require.NoError(t, err)
	t.Run("Go", func(t *testing.T) {
		_, err := openShop(t.Context(), cluster.Client(), testLimit)
		require.NoError(t, err)
	})
	t.Run("Node", func(t *testing.T) {
		needNode(t)
		startNode(t, cluster)
	})
}

// startNode runs the Node version until the test ends, and returns its URL.
func startNode(t *testing.T, cluster *trivettest.Cluster) string {
	node := exec.Command("node", "shop.mjs", "--listen", "127.0.0.1:0", "--limit", strconv.Itoa(testLimit))
	node.Env = append(os.Environ(), "TRIVET_ENDPOINTS="+cluster.Endpoints()[0])
	stderr, err := node.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, node.Start())
	t.Cleanup(func() {
		node.Process.Kill()
		node.Wait()
	})
	output := ""
	for lines := bufio.NewScanner(stderr); lines.Scan(); output += lines.Text() + "\n" {
		if url, ok := strings.CutPrefix(lines.Text(), "listening on "); ok {
			go io.Copy(io.Discard, stderr)
			return url
		}
	}
	t.Fatal("node exited:\n" + output)
	return ""
}

func testRoutes(t *testing.T, cluster *trivettest.Cluster, url string) {
	type response struct {
		Token, Next string
		Orders      []order
	}
	token, admitted := "", 0
	call := func(status int, method, path, body string) (got response) {
		t.Helper()
		req, err := http.NewRequest(method, url+path, strings.NewReader(body))
		require.NoError(t, err)
		req.Header.Set("Authorization", "Bearer "+token)
		res, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		defer res.Body.Close()
		require.Equal(t, status, res.StatusCode, "%s %s %s", method, path, body)
		require.NoError(t, json.NewDecoder(res.Body).Decode(&got))
		admitted++
		return got
	}
	c := cluster.Client()
	_, err := c.Put(t.Context(), "items/mug", []byte(`{"name":"Mug","stock":45}`))
	require.NoError(t, err)

	_, err = c.Queue("mail").Enqueue(t.Context(), []byte("not JSON"))
	require.NoError(t, err)

	call(201, "POST", "/users", `{"email":"ann@example.com"}`)
	call(409, "POST", "/users", `{"email":"ANN@example.com"}`)
	call(400, "POST", "/users", `{"email":7}`)
	call(401, "POST", "/logins", `{"email":"bob@example.com"}`)
	token = "expired"
	call(401, "GET", "/orders", "")
	token, admitted = call(201, "POST", "/logins", `{"email":"Ann@example.com"}`).Token, 0

	for i := range 22 {
		call(201, "POST", "/orders", fmt.Sprintf(`{"id":"o%02d","item":"mug","quantity":2}`, i))
	}
	call(200, "POST", "/orders", `{"id":"o00","item":"mug","quantity":2}`)
	call(409, "POST", "/orders", `{"id":"x","item":"mug","quantity":2}`)
	call(400, "POST", "/orders", `{"id":"x","item":"mug","quantity":-2}`)
	call(404, "POST", "/orders", `{"id":"x","item":"hat","quantity":1}`)
	item, err := c.Get(t.Context(), "items/mug")
	require.NoError(t, err)
	require.JSONEq(t, `{"name":"Mug","stock":1}`, string(item.Value))

	require.Eventually(t, func() bool {
		jobs, _, err := c.Queue("mail").Len(t.Context())
		return err == nil && jobs == 0
	}, time.Minute, 10*time.Millisecond)
	var dead []string
	for letter, err := range c.Queue("mail").DeadLetters(t.Context()) {
		require.NoError(t, err)
		dead = append(dead, fmt.Sprint(letter.Attempts, strings.Contains(letter.Error, "invalid")))
	}
	require.Equal(t, []string{"1 true"}, dead)
	require.Empty(t, call(200, "GET", "/orders?status=new", "").Orders)
	first := call(200, "GET", "/orders", "")
	require.Len(t, first.Orders, pageSize)
	require.Equal(t, "o21", first.Orders[0].ID)
	last := call(200, "GET", "/orders?after="+first.Next, "")
	require.Len(t, last.Orders, 2)
	require.Equal(t, "o00", last.Orders[1].ID)
	require.Empty(t, last.Next)
	call(400, "GET", "/orders?after=nonsense", "")

	for admitted < testLimit {
		call(200, "GET", "/orders", "")
	}
	call(429, "GET", "/orders", "")
}
