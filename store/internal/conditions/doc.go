// Package conditions evaluates conditions on the fields of JSON documents. Transactions, index queries and listings all
// use its Matcher, so a condition means the same in each of them.
//
// Transactions evaluate conditions in the state machine, so a result may change only with a feature level.
package conditions
