package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
)

// serviceKind describes one of the services of the bank story. In each, a deposit adds 1 to an account.
type serviceKind struct {
	name string // also the name of the pool
	// joins is set if the service joins the pool itself.
	joins bool
	// holds is set if the service obeys holdHeader.
	holds bool
	// counts is set if the service counts how often it has applied each deposit.
	counts bool
	// permissions are the flags of trivet token create for the service's keys, which are below accounts.
	permissions []string
	accounts    string
	// command returns the command line of an instance.
	command func(address string) []string
	// depositPath returns the path of a deposit. A deposit that reuses a key is a different request than the original.
	depositPath func(*deposit) string
	// balancePath, followed by an account, reads a balance from the owner's cache. It is empty if there is no cache.
	balancePath string
}

const (
	// cachingService is the service of docs/pool-routing.md. It computes its writes from its cache.
	cachingService = "accounts"
	cachingProgram = "sdk/typescript/examples/accounts.mjs"
	// cartService is examples/serviceb, which caches for reads under client.PoolMember.Route.
	cartService = "serviceb"
)

// serviceKinds returns the services. script is the program of cachingService.
func serviceKinds(site *bankSite, script string) ([]serviceKind, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	own := func(name string) serviceKind {
		return serviceKind{
			name: name, joins: name == goService, holds: true, counts: true,
			permissions: []string{"--write", "bank/"}, accounts: accountKey(name, ""),
			command:     func(address string) []string { return []string{self, "-serve", name, "-listen", address} },
			depositPath: func(d *deposit) string { return "/accounts/" + d.account + "/deposits/" + d.id },
		}
	}
	amount := map[bool]string{false: "1", true: "2"}
	return []serviceKind{own(goService), own(forwardingService), {
		name: cachingService, holds: true,
		permissions: []string{"--write", "accounts/", "--write", "requests/"}, accounts: "accounts/",
		command: func(address string) []string {
			return []string{"node", "--import", "./sdk/typescript/test/hold.js", script, address}
		},
		depositPath: func(d *deposit) string { return "/accounts/" + d.account + "/deposits/" + amount[d.reused] },
		balancePath: "/accounts/",
	}, {
		name: cartService, joins: true,
		permissions: []string{"--write", "carts/", "--write", "requests/", "--read", "limits/"}, accounts: "carts/",
		command: func(address string) []string {
			return []string{"env", "SSL_CERT_FILE=" + site.path("certs/admin/ca.crt"),
				filepath.Join(filepath.Dir(site.trivet), "serviceb"), "--pool", cartService, "--listen", address, "--trivet", site.endpoints}
		},
		depositPath: func(d *deposit) string { return "/carts/" + d.account + "/items/coin?add=" + amount[d.reused] },
		balancePath: "/carts/",
	}}, nil
}

var firstNumber = regexp.MustCompile(`\d+`)

// balanceIn returns the balance in a response or a stored account. In every service, it is the first number.
func balanceIn(text string) int {
	balance, _ := strconv.Atoi(firstNumber.FindString(text))
	return balance
}
