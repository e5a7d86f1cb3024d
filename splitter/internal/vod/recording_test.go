package vod

import (
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// An unreachable RTSP origin is logged once for all viewers, by host and without credentials.
func TestDownRTSPOriginIsLoggedOnce(t *testing.T) {
	t.Parallel()
	origin := proxytest.ClosedAddr(t)
	core, message := observer.New(zap.WarnLevel)
	titles, err := New(Options{Mounts: []string{"/film=rtsp://user:secret@" + origin + "/film"}},
		&proxytest.Upstream{}, zap.New(core))
	proxytest.Must(t, err)
	for range 2 {
		if s, err := titles.OpenPresentation(t.Context(), "/film"); s != nil ||
			proxy.Refused(err).Reason != proxy.OriginDown {
			t.Errorf("got %v and %v", s, err)
		}
	}
	if all := message.All(); len(all) != 1 || all[0].ContextMap()["origin"] != origin {
		t.Errorf("unexpected log entries: %v", all)
	}
}
