//go:build e2e

package media

import (
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

func TestSRTPublishFrom(t *testing.T) {
	t.Parallel()
	e := startSRTEdge(t, "-admission.publish-from", "192.0.2.0/24")
	harness.NewNumberedTS(t, 1e6, 0).Publish(t, "srt://"+e.addr+"?conntimeo=30000&streamid=publish:live/tv", 1)
	proxytest.WaitFor(t, "a refusal", func() bool { return strings.Contains(e.log(), "not in -admission.publish-from") })
	if isLive(t, e.Node, "/live/tv") {
		t.Error("the stream is live")
	}
}

// A caller without a stream ID plays the default stream, under that path's passphrase and credentials.
func TestSRTDefaultStreamID(t *testing.T) {
	t.Parallel()
	ts := harness.NewNumberedTS(t, 1e6, 0)
	const query = "?conntimeo=30000&passphrase=" + srtPassphrase
	wantRefusal := func(e srtEdge, query, cause string) {
		proxytest.Start(t, harness.SRTLiveTransmit(t, "srt://"+e.addr+query, "udp://"+harness.FreeUDPAddr(t)))
		proxytest.WaitFor(t, "a refusal for "+cause, func() bool { return strings.Contains(e.log(), cause) })
	}
	e := startSRTEdge(t, "-srt.default", "read:aes/tv", "-admission.publish-from", "127.0.0.0/8")
	encoder, _ := ts.Publish(t, "srt://"+e.addr+query+"&streamid=publish:aes/tv", 1)
	proxytest.Must(t, e.awaitLive(t, "/aes/tv", encoder))
	proxytest.Must(t, awaitBytes(t, ts.Play(t, "srt://"+e.addr+query), 50_000))
	wantRefusal(e, "?conntimeo=30000", "only one side has a passphrase")

	keys := proxytest.File(t, "keys", []byte("k1 "+strings.Repeat("ab", 32)))
	wantRefusal(startSRTEdge(t, "-srt.default", "read:aes/tv", "-admission.keys", keys), query, "code:1401")
	wantRefusal(startSRTEdge(t, "-srt.default", "read:aes/tv", "-rule", "/aes/tv#status=403"), query, "code:1403")
}
