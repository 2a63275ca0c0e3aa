// Package validate has the checks of commands that depend on neither the state nor its limits: that this
// version knows every field, and that a transaction writes each key once. Package store tests them.
package validate
