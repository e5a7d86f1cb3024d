//go:build e2e

package api

import (
	"slices"
	"testing"

	"weir/proxy/monitor/alert"
)

func TestAlertsAreMergedByCauseAndNotByText(t *testing.T) {
	drain, outage := Alert{Message: "a", Cause: alert.Drain}, Alert{Message: "b", Cause: alert.Outage}
	components := []Alert{
		drain, drain, {Message: "c", Cause: alert.NoInputs}, outage, outage, {Message: "drain"}, {Message: "x is away"},
		{Message: "an event has ended", Cause: alert.SourceAway},
	}
	for hasDetails, want := range map[bool][]string{
		true: {"a", "drain", "x is away"}, false: {"a", "b", "drain", "x is away"},
	} {
		got := edgeAlerts(components, hasDetails)
		if !slices.EqualFunc(got, want, func(a Alert, message string) bool { return a.Message == message }) {
			t.Errorf("with details %t: %v, want %q", hasDetails, got, want)
		}
	}
}
