// Package pipenet is an in-memory network whose connections buffer data and keep deadlines as sockets do. It blocks
// only on channels and condition variables, so it works inside a testing/synctest bubble.
//
// Use it instead of gRPC's bufconn, in which a deadline can still fire after it has been cleared. net/http then
// cancels the connection's next request.
package pipenet
