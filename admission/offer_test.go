package admission

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"weir/proxy/proxytest"
)

func offerWith(lines ...string) string {
	return "v=0\r\no=- 1 2 IN IP4 127.0.0.1\r\ns=-\r\nt=0 0\r\na=msid-semantic: WMS\r\n" + strings.Join(lines, "\r\n")
}

const videoSection, audioSection = "m=video 9 UDP/TLS/RTP/SAVPF 96", "m=audio 9 UDP/TLS/RTP/SAVPF 111"

// classifyText also checks that the origin would get the whole body.
func classifyText(t testing.TB, contentType, body string) postKind {
	t.Helper()
	r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body))
	r.Header.Set("Content-Type", contentType)
	kind, err := classifyPost(r)
	proxytest.Must(t, err)
	if proxytest.ReadAll(t, r.Body) != body {
		t.Errorf("%.80q has changed", body)
	}
	return kind
}

func TestClassifyOffer(t *testing.T) {
	f := func(want postKind, lines ...string) {
		t.Helper()
		offer := offerWith(lines...)
		wrapped, _ := json.Marshal(map[string]map[string]string{"jsep": {"sdp": offer}})
		for contentType, body := range map[string]string{
			"application/sdp": offer, "text/plain": "\n" + strings.ReplaceAll(offer, "\r", ""),
			"application/json": string(wrapped), "": "\uFEFF" + string(wrapped),
		} {
			if got := classifyText(t, contentType, body); got != want {
				t.Errorf("%q as %s: %d, want %d", lines, contentType, got, want)
			}
		}
	}
	f(sendingOffer, videoSection, "a=sendonly")
	f(sendingOffer, "a=sendonly", videoSection)
	f(sendingOffer, videoSection, "a=recvonly", audioSection, "a=sendonly")
	f(sendingOffer, videoSection, "a=sendrecv", "a=msid:camera track")
	f(sendingOffer, videoSection, "a=ssrc:1 msid:camera track")
	f(receivingOffer, videoSection, "a=recvonly", audioSection, "a=recvonly")
	f(receivingOffer, "a=sendonly", videoSection, "a=recvonly")
	f(receivingOffer, videoSection, "a=sendrecv")
	f(receivingOffer, videoSection, "a=sendrecv", "a=msid:- 7c1e", "a=ssrc:1 cname:x", "a=ssrc:1 msid:- 7c1e")
	f(receivingOffer, "m=application 9 UDP/DTLS/SCTP webrtc-datachannel", "a=sendonly")
}

func TestClassifyOtherPosts(t *testing.T) {
	padding := strings.Repeat(" ", maxOfferSize)
	f := func(contentType, body string, want postKind) {
		t.Helper()
		if got := classifyText(t, contentType, body); got != want {
			t.Errorf("%.40q as %s: %d, want %d", body, contentType, got, want)
		}
	}
	f("", "", plainPost)
	f("application/json", `{"event": "play", "note": "a=sendonly"}`, plainPost)
	f("application/x-www-form-urlencoded", "v=1&t=event", plainPost)
	f("application/octet-stream", "\x08\x01license"+padding, plainPost)
	f("application/json", "{"+padding+"}", oversizedPost)
	f("text/plain", padding+offerWith(videoSection, "a=sendonly"), oversizedPost)
	f("application/sdp", offerWith(padding, videoSection, "a=sendonly"), sendingOffer)
}

func TestOtherBodiesAreNotWaitedFor(t *testing.T) {
	body := io.MultiReader(strings.NewReader("\x00\x00\x01"), iotest.ErrReader(io.ErrNoProgress))
	if kind, err := classifyPost(httptest.NewRequest(http.MethodPost, "/", body)); kind != plainPost || err != nil {
		t.Errorf("got %d, %v", kind, err)
	}
}

func FuzzClassifyPost(f *testing.F) {
	f.Add(offerWith(videoSection, "a=sendonly"))
	f.Add(`{"sdp": "m=video\na=msid:a b"}`)
	f.Fuzz(func(t *testing.T, body string) { classifyText(t, "", body) })
}
