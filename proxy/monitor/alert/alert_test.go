package alert

import (
	"errors"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy/monitor/event"
)

func TestEventsFollowTheAlerts(t *testing.T) {
	var r Registry
	var current []Alert
	r.Add(func() []Alert { return current })
	f := func(want event.Type, alerts ...Alert) {
		t.Helper()
		current = alerts
		events := event.NewLog()
		n := len(r.Publish(events))
		var got event.Type
		for _, e := range events.Recent() {
			got += e.Type
		}
		if got != want || n != len(alerts) {
			t.Errorf("%d alerts and the events %q, want %d and %q", n, got, len(alerts), want)
		}
	}
	f(event.AlertRaised, Alert{Kind: Degraded, Message: "cpu at 96 %"})
	f("", Alert{Kind: Degraded, Message: "memory at 99 %", Error: "other"})
	f(event.AlertCleared, Alert{Message: "failed", HasOwnEvent: true})
	f("")
}

func TestRefusalsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Registry
		for i := range 1000 {
			addr := netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), uint16(i))
			r.NoteRefusal(zap.NewNop(), Refusal{"/live/secret", "rtmp", addr, errors.New("token has expired")})
		}
		all := r.List()
		if len(all) != maxIncidents || all[0].Error != "rtmp below /live: token has expired" {
			t.Errorf("%d alerts, such as %+v", len(all), all[0])
		}
		<-time.After(incidentTTL + time.Second)
		if left := r.List(); len(left) > 0 {
			t.Errorf("%d alerts are left", len(left))
		}
	})
}
