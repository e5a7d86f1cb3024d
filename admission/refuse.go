package admission

import (
	"math/rand/v2"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
)

// refuse returns a refusal whose cause is msg. Logs and weir tail show it, so it must be a fixed text.
func refuse(reason proxy.Reason, msg string) *proxy.Refusal {
	return &proxy.Refusal{Reason: reason, Err: outcome.AdmissionError(msg)}
}

// refuseWithRetry returns a refusal with a random Retry-After between low and high, so that refused clients do not
// retry all at once.
func refuseWithRetry(reason proxy.Reason, msg string, low, high time.Duration) *proxy.Refusal {
	r := refuse(reason, msg)
	r.RetryAfter = low + rand.N(high-low)
	return r
}

// refuseAtLimit returns the refusal for a limit that has been reached, with a Retry-After of 2 to 10 seconds.
func refuseAtLimit(reason proxy.Reason, msg string) *proxy.Refusal {
	return refuseWithRetry(reason, msg, 2*time.Second, 10*time.Second)
}
