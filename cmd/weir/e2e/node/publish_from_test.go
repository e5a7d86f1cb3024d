//go:build e2e && unix

package node

import (
	"testing"

	"weir/admission"
	"weir/cmd/weir/internal/harness"
)

// A valid publishing key does not help an encoder outside the networks. Package media has the same for SRT.
func TestPublishFromLimitsEncoders(t *testing.T) {
	t.Parallel()
	g := startSecuredEdge(t, "", "-admission.keys", "DIR/keys", "-admission.publish-from", "192.0.2.0/24",
		"-publish", "/live/", "-rtmp", "127.0.0.1:0", "-webrtc", "127.0.0.1:0")
	query := "?token=" + g.sign(t, admission.Claim{Path: "/", Publish: true})
	awaitStatus(t, harness.DialRTMP(t, g.n.Front.Addr("rtmp").String(), "publish", "show"+query), "Publish.Denied")
	if code, _ := g.sendRTSP(t, "ANNOUNCE", "rtsp://edge/live/show"+query); code != 403 {
		t.Errorf("ANNOUNCE: %d, want 403", code)
	}
	for _, request := range []string{"POST /live/show/whip", "PUT /upload/1.ts", "SOURCE /radio"} {
		if code, _ := g.sendHTTP(t, request+query+" HTTP/1.1\nHost: edge\nContent-Length: 0\n"); code != 403 {
			t.Errorf("%s: %d, want 403", request, code)
		}
	}
	if n := g.upstream.Count.Load(); n != 0 {
		t.Errorf("%d requests at the origin", n)
	}
}
