//go:build e2e

package rtspclient

import (
	"bytes"
	"fmt"
	"net"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"

	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// interleave returns a UDP port whose RTP and RTCP are written to the RTSP connection that arrives on played.
func interleave(t *testing.T, played <-chan net.Conn) int {
	sock, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	proxytest.Must(t, err)
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	t.Cleanup(func() { sock.Close() })
	c, buf := <-played, make([]byte, 2000)
	wg.Go(func() {
		for n, err := sock.Read(buf); err == nil; n, err = sock.Read(buf) {
			channel := byte(0)
			if buf[1] == typeSR {
				channel = 1
			}
			_, _ = c.Write(frame(channel, buf[:n])) // an error shows as missing packets
		}
	})
	return portOf(sock)
}

// ffmpeg encrypts silence with each suite, across a rollover of the sequence number.
func TestSRTPOfFFmpeg(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	f := func(transport, suite, ffmpegSuite string, wantReports int32) {
		played := make(chan net.Conn, 1)
		s := newScriptedServer(t, func(c net.Conn, req *wire.Request, res *wire.Response) *wire.Response {
			if req.Method == "PLAY" {
				played <- c
			}
			return res
		})
		s.sdp = proxytest.SDPHead + "m=audio 0 RTP/AVP 0\r\na=crypto:1 " + suite + " inline:" + inlineKey + "\r\n"
		var samples, reports atomic.Int32
		v := mustOpen(t, Options{
			URL: "rtsp://" + s.addr + "/cam", Transport: transport,
			OnPacket: func(_ int, pkt []byte) {
				if len(bytes.Trim(rtp.Payload(pkt), "\xff")) > 0 {
					t.Errorf("%s over %s: packet %d is not silence", ffmpegSuite, transport, rtp.Seq(pkt))
				}
				samples.Add(int32(len(rtp.Payload(pkt))))
			},
			OnRTCP: func(_ int, pkt []byte) {
				if _, _, _, ok := rtp.ParseSenderReport(pkt); ok {
					reports.Add(1)
				}
			},
		})
		startRun(t, v)
		var target string
		if transport == "udp" {
			target = fmt.Sprintf("srtp://127.0.0.1:%d", portOf(v.tracks[0].udp.rtp))
		} else {
			target = fmt.Sprintf("srtp://127.0.0.1:%d?rtcpport=%[1]d", interleave(t, played))
		}
		out, err := exec.CommandContext(t.Context(), "ffmpeg", "-v", "error", "-f", "lavfi", "-i",
			"anullsrc=r=8000:cl=mono", "-t", "2", "-c:a", "pcm_mulaw", "-f", "rtp", "-seq", "65530",
			"-srtp_out_suite", ffmpegSuite, "-srtp_out_params", inlineKey, target).CombinedOutput()
		if err != nil {
			t.Fatalf("ffmpeg: %v: %s", err, out)
		}
		proxytest.WaitFor(t, "two seconds of audio and the sender reports", func() bool {
			return samples.Load() >= 16000 && reports.Load() == wantReports
		})
	}
	for _, transport := range []string{"tcp", "udp"} {
		f(transport, "AES_CM_128_HMAC_SHA1_80", "AES_CM_128_HMAC_SHA1_80", 1)
		f(transport, "AES_CM_128_HMAC_SHA1_32", "SRTP_AES128_CM_HMAC_SHA1_32", 1)
		f(transport, "AES_CM_128_HMAC_SHA1_32", "AES_CM_128_HMAC_SHA1_32", 0) // see hasTrailer
	}
}
