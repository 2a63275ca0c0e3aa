// Package memnet is an in-memory network for tests in virtual time.
package memnet
