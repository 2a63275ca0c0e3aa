// Package validate has the checks of commands that depend on neither the state nor its limits: that this
// version knows every field, that a transaction writes each key once, and that a name has only permitted
// characters. Package store tests them.
package validate
