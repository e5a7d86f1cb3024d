package alert

import "weir/proxy/event"

// Announce is like Publish, but returns the number of alerts.
//
// Deprecated: Use [Registry.Publish].
func (r *Registry) Announce(events *event.Log) int { return len(r.Publish(events)) }
