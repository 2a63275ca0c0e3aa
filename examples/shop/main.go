// Command shop is a stateless web shop that keeps users, logins, stock, orders and mail jobs in
// Trivet. Any number of instances can share one cluster. See README.md.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"trivet/client"
)

func main() {
	listen := flag.String("listen", "127.0.0.1:8090", "address to listen on")
	limit := flag.Int64("limit", 100, "requests per customer and minute")
	flag.Parse()
	if err := run(*listen, *limit); err != nil {
		log.Fatal(err)
	}
}

func run(listen string, limit int64) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := client.Open(ctx, client.Config{Endpoints: strings.Fields(os.Getenv("TRIVET_ENDPOINTS")), Token: os.Getenv("TRIVET_TOKEN"), Logger: slog.Default()})
	if err != nil {
		return err
	}
	defer c.Close()
	s, err := openShop(ctx, c, limit)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}
	log.Printf("listening on http://%s", listener.Addr())

	server := &http.Server{Handler: s.routes(), ReadTimeout: 10 * time.Second}
	var wg sync.WaitGroup
	var mailErr error
	wg.Go(func() {
		defer stop()
		mailErr = s.sendMail(ctx, func(m mail) error {
			log.Printf("mail to %q: order %s is confirmed", m.To, m.Order)
			return nil
		})
	})
	wg.Go(func() {
		<-ctx.Done()
		server.Shutdown(context.Background()) // the client's timeout bounds every request
	})
	err = server.Serve(listener)
	stop()
	wg.Wait()
	if errors.Is(err, http.ErrServerClosed) {
		return mailErr
	}
	return err
}
