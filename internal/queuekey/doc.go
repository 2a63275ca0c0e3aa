// Package queuekey defines the keys in which a queue is stored, and the states of a job that they express.
//
// A queue consists of ordinary keys, which trivet load also writes directly:
//
//	queues/NAME/data/ID     the payload
//	queues/NAME/jobs/ID     the job is ready or in flight; a job in flight without it is canceled
//	queues/NAME/taken/ID    the receipt; its TTL is the visibility timeout
//	queues/NAME/tries/ID    the number of deliveries
//	queues/NAME/delayed/ID  replaces jobs/ID until its TTL expires
//	queues/NAME/dead/ID     replaces jobs/ID after the last attempt
//	queues/NAME/group/ID    the name of the job's group
//	queues/NAME/error/ID    why the last attempt failed
//	queues/NAME/unique/ID   the job's unique key
//	queues/NAME/settings/…  see store/queues_settings.go
//
// The state machine depends on this package, so any change to its results needs a feature level.
package queuekey
