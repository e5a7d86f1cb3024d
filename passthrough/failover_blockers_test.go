package passthrough

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// If a failover is unsafe, the viewer is disconnected immediately and one log entry gives the reason. Another origin is
// dialed only if its SDP is needed to decide.
func TestFailoverBlockers(t *testing.T) {
	f := func(what, reason string, dials int, change func(st *memUpstream)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			st := newMemUpstream(packetInterval, "one", "two")
			change(st)
			withMemViewer(t, st, func(s *memViewer) {
				s.receiveFor(time.Second)
				st.origins[0].setState(dead)
				if d := s.wantDisconnect(reason); d > 0 {
					t.Errorf("%s: the connection ends after %v", what, d)
				}
				if n, _ := st.origins[1].counts(); n != dials {
					t.Errorf("%s: another origin is dialed %d times", what, n)
				}
			})
		})
	}
	every := func(change func(sdp string) string) func(st *memUpstream) {
		return func(st *memUpstream) {
			for _, a := range st.origins {
				a.sdp = change(a.sdp)
			}
		}
	}
	other := func(sdp string) func(st *memUpstream) {
		return func(st *memUpstream) { st.origins[1].sdp = sdp }
	}
	cam := liveSDP(1)
	crypto := "a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:d0RmdmcmVCspeEc3QGZiNWpVLFJhQX1cfHAwJSoj\r\n"
	f("SRTP", reasonEncrypted, 0, func(st *memUpstream) {
		st.offer = "RTP/SAVP/TCP;unicast;interleaved=0-1"
		every(func(sdp string) string { return strings.Replace(sdp, "RTP/AVP", "RTP/SAVP", 1) + crypto })(st)
	})
	f("a back channel", reasonBackChannel, 0, func(st *memUpstream) {
		st.header = []string{"Require", "www.onvif.org/ver20/backchannel"}
		every(func(sdp string) string { return sdp + "m=audio 0 RTP/AVP 0\r\na=control:trackID=1\r\na=sendonly\r\n" })(
			st)
	})
	f("the viewer's Digest", reasonCredentials, 0, func(st *memUpstream) {
		st.header = []string{"Authorization", `Digest username="u", realm="r", nonce="n", uri="/cam", response="x"`}
	})
	f("another codec", reasonSDPMismatch, 1, other(strings.Replace(cam, "H264", "H265", 1)))
	f("another clock", reasonSDPMismatch, 1, other(strings.Replace(cam, "90000", "48000", 1)))
	f("another track", reasonSDPMismatch, 1, other(liveSDP(2)))
	f("no description", reasonSDPMismatch, 1, other("none"))
	f("a stored stream", reasonSDPMismatch, 1, other(vodSDP(1, "10")))
}

// A stream whose SDP declares SRTP does not fail over, whatever profile the viewer requested.
func TestNoFailoverForSRTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(packetInterval, "one", "two")
		for _, a := range st.origins {
			a.sdp = strings.Replace(a.sdp, "RTP/AVP", "RTP/SAVP", 1)
		}
		withMemViewer(t, st, func(s *memViewer) {
			s.receiveFor(time.Second)
			st.origins[0].setState(dead)
			s.wantDisconnect(reasonEncrypted)
		})
	})
}
