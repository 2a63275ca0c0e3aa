// Poolcheck checks that a pool applies each request once, with three Trivet members and a real HAProxy.
//
// Four services on a secured cluster are redeployed, lose their tokens, and are killed and paused just before
// and after they commit a deposit. The check is that each caller was told the truth. `make pool-check` runs it. Read
// bank.go for what happens, bankkinds.go for the services, and bankledger.go for what is checked.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"trivet/internal/testing/procgroup"
)

// timeout is how long a caller waits for a response.
const timeout = 30 * time.Second

func main() {
	bin := flag.String("bin", "bin", "directory of the programs trivet and serviceb")
	port := flag.Int("port", 7400, "first of 200 ports on 127.0.0.1 that are free")
	service := flag.String("serve", "", "run one instance of this service; the check starts these itself")
	listen := flag.String("listen", "", "the address of that instance")
	script := flag.String("accounts", cachingProgram, "the caching service")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	var err error
	if *service != "" {
		err = serveBank(ctx, *service, *listen)
	} else {
		var processes procgroup.Group
		err = processes.Run(func() error { return runBank(ctx, &processes, *bin, *script, *port) })
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "poolcheck:", err)
		os.Exit(1)
	}
}
