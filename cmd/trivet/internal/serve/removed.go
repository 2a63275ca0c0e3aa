package serve

import (
	"os"
	"time"
)

// removedTime is how long a removed member keeps responding without a shutdown delay, so that clients can fetch
// the member list. They may know none of the remaining members.
const removedTime = time.Second

// lingerAfterRemoval blocks for as long as a removed member keeps responding: for removedTime, or for the shutdown
// delay if that is longer. As in any shutdown, it takes two signals to cut the delay short, because a supervisor
// may stop the member right after its removal.
func lingerAfterRemoval(delay time.Duration, signals <-chan os.Signal) {
	delayed := time.After(delay)
	select {
	case <-time.After(max(removedTime, delay)):
	case <-signals:
		awaitUnlessSignalled(delayed, signals)
	}
}

func awaitUnlessSignalled(delayed <-chan time.Time, signals <-chan os.Signal) {
	select {
	case <-delayed:
	case <-signals:
	}
}
