package uplink

import (
	"fmt"

	"weir/proxy/alert"
)

// Alerts returns an alert for each result of Delays.
//
// Deprecated: Use [Scheduler.Delays].
func (s *Scheduler) Alerts() (all []alert.Alert) {
	for k, r := range s.Delays() {
		all = append(all, alert.Alert{
			Kind: alert.StreamBehind, Path: k.Path, Query: k.Query, Since: r.BehindSince, NeedsLog: true,
			Message: fmt.Sprintf("the stream is %.0f s behind the clock", r.Lag),
		})
	}
	return all
}
