package origin

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
)

// Viewers can request only the multicast groups in -udpxy.
func TestGroups(t *testing.T) {
	b := balancer(t, "-udpxy", "239.1.0.0/16, 232.1.1.1#interface=eth1")
	f := func(path, want string) {
		t.Helper()
		l, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: path, AnySource: true})
		if want == "" {
			if err == nil || b.Source(path) {
				t.Errorf("%s leads to %v", path, l)
			}
			return
		}
		if err != nil || l.URL.String() != want || !b.Source(path) {
			t.Fatalf("%s: %v, %v, want %s", path, l, err, want)
		}
		l.Fail(nil)
		l.Close()
	}
	f("/udp/239.1.2.3:5004", "udp://239.1.2.3:5004?interface=eth1")
	f("/udp/10.0.0.5@232.1.1.1:5004", "udp://232.1.1.1:5004?from=10.0.0.5&interface=eth1")
	f("/udp/239.2.2.3:5004", "")
	f("/udp/232.1.1.2:5004", "")
	f("/udp/10.0.0.5:5004", "")
	f("/rtp/239.1.2.3:5004", "") // not canonical; the splitter normalizes the path first
	if _, err := b.DialRTSP(t.Context(),
		proxy.DialRequest{Path: "/udp/239.1.2.3:5004"}); proxy.Refused(err).Reason != proxy.NeedsSplitter {
		t.Errorf("a relay gets %v", err)
	}
	b = balancer(t, "-udpxy", "239.1.0.0/16", "-origin",
		"rtsp://127.0.0.1:1,rtsp://127.0.0.1:2,rtsp://127.0.0.1:3")
	if !b.Others("/cam", "127.0.0.1:1") || b.Others("/udp/239.1.2.3:5004", "239.1.2.3:5004") {
		t.Error("cameras count as alternatives for a multicast group")
	}
	if b = balancer(t); b.Source("/udp/239.1.2.3:5004") {
		t.Error("a group is accepted without -udpxy")
	}
}

// A request for a group outside -udpxy is logged at most once a minute, for both RTSP and HTTP.
func TestHintAtGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.InfoLevel)
		b := balancerWithLog(t, zap.New(core), "-udpxy", "239.1.0.0/16")
		f := func(path string, want int) {
			t.Helper()
			_, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: path, AnySource: true})
			wantRefusal(t, err, proxy.NoOrigin, 0)
			<-time.After(time.Minute)
			for range 2 {
				_, err = b.RoundTrip(newRequest(t, http.MethodGet, path, nil))
				wantRefusal(t, err, proxy.NoOrigin, 0)
			}
			<-time.After(time.Minute)
			if got := len(logs.TakeAll()); got != want {
				t.Errorf("%s: %d lines, want %d", path, got, want)
			}
		}
		f("/udp/239.2.2.3:5004", 2)
		f("/rtp/239.1.2.3:5004", 0) // this group is allowed
		f("/udp/10.0.0.5:5004", 0)
		f("/cam", 0)
	})
}

func TestBadGroups(t *testing.T) {
	for _, bad := range []string{
		"239.1.0.0/16#interface=eth1,239.2.0.0/16", "10.0.0.0/8", "0.0.0.0/0", "224.0.0.0/3", "::/0",
		"::ffff:239.1.1.1/128", "tv", "239.1.0.0/16#eth1",
	} {
		if err := parse(t, "-udpxy", bad).Validate(); err == nil ||
			!strings.HasPrefix(err.Error(), "-udpxy") {
			t.Errorf("-udpxy %s: %v", bad, err)
		}
	}
}
