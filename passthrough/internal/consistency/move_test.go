package consistency

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy/traffic/manifest"
)

// A liveChannel passes versions of one playlist, with segments of 4 s, through a Tracker on simulated time.
type liveChannel struct {
	t       *testing.T
	tracker *Tracker
}

func simulateChannel(t *testing.T, hasEncoders bool, test func(c liveChannel)) {
	synctest.Test(t, func(t *testing.T) {
		test(liveChannel{t, NewTracker(Config{
			Streams: manifest.NewIndex(),
			IsDown:  func(string) bool { return true }, HasEncoders: func() bool { return hasEncoders },
			HomeOf:  func(string, string) string { return "a" },
			Metrics: prometheus.NewRegistry(), Log: zap.NewNop(),
		})})
	})
}

// after waits for some seconds, serves an origin's playlist, and checks what the viewer gets. A playlist is written as
// its first sequence number and the names of its segments, with "|" for a discontinuity.
func (c liveChannel) after(seconds time.Duration, origin, written, want string) *Request {
	c.t.Helper()
	<-time.After(seconds * time.Second)
	words := strings.Fields(written)
	text := "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXT-X-MEDIA-SEQUENCE:" + words[0] + "\n"
	for _, name := range words[1:] {
		if name == "|" {
			text += "#EXT-X-DISCONTINUITY\n"
			continue
		}
		text += "#EXTINF:4,\n" + name + ".ts?session=" + origin + "\n"
	}
	req := httptest.NewRequest("GET", "/tv/i.m3u8", nil)
	r := c.tracker.NewRequest(req, Scope{Key: "/tv"})
	res := Response{&http.Response{StatusCode: 200, Header: http.Header{}, Body: http.NoBody, Request: req}, origin, nil}
	res.Manifest = r.Parse(res, []byte(text))
	got := []string{fmt.Sprint(res.Manifest.hls.Sequence)}
	for _, s := range res.Manifest.hls.Segments {
		if s.Break {
			got = append(got, "|")
		}
		got = append(got, strings.Split(s.URI, ".")[0])
	}
	if r.IsOutdated(res) {
		got = []string{"outdated"}
	}
	if !slices.Equal(got, strings.Fields(want)) {
		c.t.Errorf("[%s] at %s: got %v, want [%s]", written, origin, got, want)
	}
	r.Serve(res, false)
	return r
}

func TestAdBreakIsNoMove(t *testing.T) {
	for _, hasEncoders := range []bool{false, true} {
		for written, want := range map[string]string{
			"8 s8 | s9 s10": "8 s8 | s9 s10",
			"8 t8 | t9 t10": "10 | t9 t10", // another encoder's
		} {
			simulateChannel(t, hasEncoders, func(c liveChannel) {
				c.after(0, "a", "7 s7 s8 | s9", "7 s7 s8 | s9")
				c.after(6, "b", written, want)
			})
		}
	}
}

func TestOffsetFollowsTheAddressesOfABucket(t *testing.T) {
	for _, hasEncoders := range []bool{false, true} {
		simulateChannel(t, hasEncoders, func(c liveChannel) {
			c.after(0, "a", "500 s500", "500 s500")
			c.after(9, "b", "0 t0", "501 | t0")
			c.after(4, "c", "0 t0 t1", "501 | t0 t1")
			c.after(8, "d", "1 t1 t2 t3", "502 t1 t2 t3")
			if to := c.after(0, "e", "1 t1 t2 t3", "502 t1 t2 t3").MovedTo(); to != "e" {
				c.t.Errorf("segments are requested from %q", to)
			}
			c.after(9, "f", "0 u0", "505 | u0") // a second restart
		})
	}
}

func TestReusedNamesAreNoContinuation(t *testing.T) {
	simulateChannel(t, true, func(c liveChannel) { // the encoder moves just after its start
		c.after(0, "a", "0 s0 s1", "0 s0 s1")
		c.after(9, "b", "0 s0 s1", "2 | s0 s1")
	})
	for _, hasEncoders := range []bool{false, true} {
		simulateChannel(t, hasEncoders, func(c liveChannel) {
			c.after(0, "a", "1 s1 s2", "1 s1 s2")
			c.after(9, "b", "0 s0 s1", "3 | s0 s1")
			c.after(1, "a", "1 s1 s2", "outdated")
			if hasEncoders {
				c.after(7, "a", "1 s1 s2 | s3", "5 | s3")
			}
		})
	}
}
