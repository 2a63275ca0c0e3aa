// Package gate sits between both APIs and the member. It authenticates callers (callers.go), and
// proposes only commands that every member supports (gate.go).
package gate
