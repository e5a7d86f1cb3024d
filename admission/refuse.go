package admission

import (
	"errors"
	"math/rand/v2"
	"time"

	"weir/proxy"
)

// refuse is a refusal with what the log is to say, which must not have anything
// secret in it.
func refuse(reason proxy.Reason, msg string) *proxy.Refusal {
	return &proxy.Refusal{Reason: reason, Err: errors.New(msg)}
}

// later is a refusal that asks to come back after a time between two, so that
// those who are refused together do not come back together.
func refuseWithRetry(reason proxy.Reason, msg string, low, high time.Duration) *proxy.Refusal {
	r := refuse(reason, msg)
	r.RetryAfter = low + rand.N(high-low)
	return r
}

// noRoom is one of those that say that somebody else has to leave first.
func refuseAtLimit(reason proxy.Reason, msg string) *proxy.Refusal {
	return refuseWithRetry(reason, msg, 2*time.Second, 10*time.Second)
}
