package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/command/load/rtcclient"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/dtlssrtp"
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// A program is the real main in a process of its own. The strings are the URLs of its listeners.
type program struct {
	*proxytest.Process
	rtsp, http, admin string
}

// startProgram starts an edge with timeouts that a busy machine does not reach. flags is a format for fmt.Sprintf.
func startProgram(t *testing.T, flags string, args ...any) program {
	rtsp, web, admin := proxytest.ClosedAddr(t), proxytest.ClosedAddr(t), proxytest.ClosedAddr(t)
	common := fmt.Sprintf("-rtsp %s -http %s -admin %s -splitter.udp= -passthrough.udp= -admission.shed-cpu 0 "+
		"-origin.timeout 1m -splitter.timeout 1m -splitter.write-timeout 1m -passthrough.timeout 1m ", rtsp, web, admin)
	p := proxytest.Start(t, exec.Command("weir", strings.Fields(common+fmt.Sprintf(flags, args...))...))
	t.Cleanup(p.Kill)
	awaitBody(t, "http://"+admin+"/readyz", "")
	return program{p, "rtsp://" + rtsp, "http://" + web, "http://" + admin}
}

// startCluster starts two edges, and waits until each knows the other.
func startCluster(t *testing.T, flags string) (a, b program) {
	flags += " -cluster.key-file " + proxytest.File(t, "key", bytes.Repeat([]byte("5a"), 32))
	seed := proxytest.Host() + harness.GossipPort
	a = startProgram(t, "%s -cluster.name a -cluster.listen %s", flags, seed)
	b = startProgram(t, "%s -cluster.name b -cluster.listen 127.0.0.1:0 -cluster.join %s", flags, seed)
	awaitBody(t, a.admin+"/status.json", `"name": "b"`)
	awaitBody(t, b.admin+"/status.json", `"name": "a"`)
	return a, b
}

// awaitBody waits for a 200 response that contains text.
func awaitBody(t *testing.T, url, text string) {
	t.Helper()
	proxytest.WaitFor(t, fmt.Sprintf("%q in %s", text, url), func() bool {
		ok, _ := harness.ResponseContains(url, "200", text)
		return ok
	})
}

// openBody returns the body of a 200 response, which stays open until the test ends.
func openBody(t *testing.T, url string) io.Reader {
	t.Helper()
	res, err := (&http.Client{Timeout: proxytest.Timeout}).Get(url)
	proxytest.Must(t, err)
	t.Cleanup(func() { res.Body.Close() })
	if res.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s: %s", url, res.Status, proxytest.ReadAll(t, res.Body))
	}
	return res.Body
}

// wantBody checks that the first 8 KiB of a response contain each of the texts.
func wantBody(t *testing.T, url string, texts ...string) {
	t.Helper()
	body := proxytest.ReadAll(t, io.LimitReader(openBody(t, url), 8<<10))
	for _, text := range texts {
		if !strings.Contains(body, text) {
			t.Errorf("%s: %.200q, want %q", url, body, text)
		}
	}
}

// awaitMedia waits until each viewer has received another keyframe, and more audio.
func awaitMedia(t *testing.T, viewers ...*edgetest.Watcher) {
	t.Helper()
	since := time.Now()
	for _, w := range viewers {
		proxytest.WaitFor(t, "a keyframe", func() bool {
			proxytest.Must(t, w.Err())
			return slices.ContainsFunc(w.Received(0), func(p edgetest.Packet) bool {
				return p.At.After(since) && rtp.H264.IsKey(p.Head)
			})
		})
	}
	edgetest.WaitForPackets(t, viewers, 1, 3)
}

// awaitFLV reads an HTTP-FLV stream until it has had ten tags each of audio and video.
func awaitFLV(t *testing.T, url string) {
	t.Helper()
	body := openBody(t, url)
	read := func(n uint32) []byte {
		b := make([]byte, n)
		_, err := io.ReadFull(body, b)
		proxytest.Must(t, err)
		return b
	}
	const fileHeader, tagHeader, tagSize, audio, video = 9, 11, 4, 8, 9
	read(fileHeader + tagSize)
	for count := map[byte]int{}; min(count[audio], count[video]) < 10; {
		header := read(tagHeader)
		read(binary.BigEndian.Uint32(header)&0xffffff + tagSize)
		count[header[0]]++
	}
}

// The splitter pulls once for all viewers, and pass-through once for each. In both modes they outlast their origin.
func TestProgramFailsOver(t *testing.T) {
	t.Parallel()
	for mode, sessions := range map[string]int{"splitter": 1, "passthrough": 3} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			first, second := edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{})
			p := startProgram(t, "-mode %s -origin %s -origin %s", mode, first.URL(), second.URL())
			var viewers []*edgetest.Watcher
			for range 3 {
				viewers = append(viewers, edgetest.Watch(t, p.rtsp+harness.LivePath, "tcp"))
			}
			awaitMedia(t, viewers...)
			if first.Counts().Playing == 0 {
				first, second = second, first
			}
			first.Die()
			proxytest.WaitFor(t, "the sessions to move", func() bool { return second.Counts().Playing == sessions })
			awaitMedia(t, viewers...)
		})
	}
}

func TestProgramCaches(t *testing.T) {
	t.Parallel()
	var origin harness.HeaderLoggingOrigin
	server := httptest.NewServer(&origin)
	defer server.Close()
	p := startProgram(t, "-mode cache -origin %s", server.URL)
	for range 3 {
		wantBody(t, p.http+"/segment1.ts", "this is /segment1.ts")
	}
	log := origin.String()
	if fills := strings.Count(log, "GET /segment1.ts") - strings.Count(log, "bytes=0-0"); fills != 1 {
		t.Errorf("%d fills, want 1:\n%s", fills, log)
	}
}

// A live playlist advances despite its max-age, at its owner and at a peer, whether a player with a Range header or
// weir warm has requested it first.
func TestProgramsParseARangedPlaylist(t *testing.T) {
	t.Parallel()
	var sequence atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n := sequence.Load()
		w.Header().Set("Cache-Control", "max-age=600")
		w.Header().Set("Etag", fmt.Sprintf(`"%d"`, n))
		const format = "#EXTM3U\n#EXT-X-TARGETDURATION:1\n#EXT-X-MEDIA-SEQUENCE:%d\n#EXTINF:1,\n%[1]d.ts\n"
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(fmt.Sprintf(format, n)))
	}))
	defer origin.Close()
	a, b := startCluster(t, "-mode cache -origin "+origin.URL)
	proxytest.Must(t, exec.Command("weir", "warm", "-edge", a.http, "/warm/i.m3u8").Run())
	awaitSegment := func(url string, n int64) {
		req, err := http.NewRequest(http.MethodGet, url, nil)
		proxytest.Must(t, err)
		req.Header.Set("Range", "bytes=0-")
		proxytest.WaitFor(t, fmt.Sprintf("segment %d in %s", n, url), func() bool {
			res, err := http.DefaultClient.Do(req)
			proxytest.Must(t, err)
			defer res.Body.Close()
			return strings.Contains(proxytest.ReadAll(t, res.Body), fmt.Sprint(n, ".ts"))
		})
	}
	for n := range int64(2) {
		sequence.Store(n)
		for _, path := range []string{"/warm/i.m3u8", "/named/i.m3u8", "/unnamed"} {
			awaitSegment(a.http+path, n)
			awaitSegment(b.http+path, n)
		}
	}
}

// A stream that is published at one edge plays at another. Its viewer stays when the first edge is killed, and gets the
// backup encoder.
func TestProgramsFormACluster(t *testing.T) {
	t.Parallel()
	a, b := startCluster(t, "-publish /in/")
	edgetest.Publish(t, a.rtsp+"/in/cam", 'p')
	awaitBody(t, b.http+"/playlist.m3u", "/in/cam")
	viewer := edgetest.Watch(t, b.rtsp+"/in/cam", "tcp")
	edgetest.WaitForMark(t, 'p', viewer)
	edgetest.Publish(t, b.rtsp+"/in/cam?backup=1", 'b')
	a.Kill()
	edgetest.WaitForMark(t, 'b', viewer)
}

// One pull serves every protocol. A second edge is the client for those that Weir can also receive.
func TestProgramSpeaksEveryProtocol(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	rtmp, srt, udp := proxytest.ClosedAddr(t), harness.FreeUDPAddr(t), harness.FreeUDPAddr(t)
	flags := strings.NewReplacer("RTMP", rtmp, "SRT", srt, "UDP", udp)
	server := startProgram(t, flags.Replace("-source /cam=%s -publish /in/ -rtmp RTMP -srt SRT -webrtc 127.0.0.1:0"),
		origin.URL()+harness.LivePath)
	client := startProgram(t, flags.Replace(`-source /rtsp=%s/cam -source /hls=%s/cam/plain.m3u8#always
		-source /ts=%[2]s/cam.ts -source /flv=%[2]s/cam.flv -source /udp=udp://UDP -push /rtsp=udp://UDP
		-push /rtsp=rtmp://RTMP/in/rtmp -source /rtmp=rtmp://RTMP/in/rtmp
		-push /rtsp=srt://SRT?streamid=publish:in/srt -source /srt=srt://SRT?streamid=read:in/srt`),
		server.rtsp, server.http)
	awaitBody(t, server.admin+"/api/v1/streams/in/rtmp", `"state":"live"`)
	awaitBody(t, server.admin+"/api/v1/streams/in/srt", `"state":"live"`)
	f := func(name string, test func(*testing.T)) {
		t.Run(name, func(t *testing.T) { t.Parallel(); test(t) })
	}
	for _, name := range strings.Fields("rtsp hls ts flv udp rtmp srt") {
		f(name, func(t *testing.T) { awaitFLV(t, client.http+"/"+name+".flv") })
	}
	f("dash", func(t *testing.T) { wantBody(t, server.http+"/cam/manifest.mpd", "avc1", "mp4a", "<SegmentTimeline") })
	f("mp4", func(t *testing.T) { wantBody(t, server.http+"/cam/live.mp4", "avcC", "esds", "moof") })
	f("icecast", func(t *testing.T) { wantBody(t, server.http+"/cam.aac", "\xff\xf1") })
	f("webrtc", func(t *testing.T) { checkWebRTC(t, server) })
	t.Cleanup(func() {
		if n := origin.Counts().Pulls; n != 1 {
			t.Errorf("%d pulls, want 1", n)
		}
	})
}

// checkWebRTC publishes over WHIP, and receives the video and the audio over WHEP.
func checkWebRTC(t *testing.T, p program) {
	var video, audio atomic.Int64
	connect := func(endpoint string) *rtcclient.Client {
		c, err := rtcclient.Offer(t.Context(), rtcclient.Options{
			URL: p.http + "/in/webrtc/" + endpoint, HTTP: http.DefaultClient, Network: "udp",
			Publish: endpoint == "whip",
			OnPacket: func(_, plain []byte) {
				switch {
				case plain == nil || dtlssrtp.KindOf(plain) != dtlssrtp.RTP:
				case rtcclient.Encodings[plain[1]&0x7f] != "":
					video.Add(1)
				default:
					audio.Add(1)
				}
			},
		})
		proxytest.Must(t, err)
		t.Cleanup(c.Close)
		proxytest.Must(t, c.Connect(t.Context()))
		return c
	}
	publisher := connect("whip")
	camera := proxytest.NewCamera(func(track int, pkt []byte, _ time.Time) {
		pkt[11] += byte(track) // an SSRC for each
		publisher.Write(pkt)
	})
	proxytest.Go(t, func(ctx context.Context) {
		camera.Send(0, time.Now(), false, 0x67, 0x42, 0xc0, 0x1e, 0xd9) // SPS
		camera.Send(0, time.Now(), false, 0x68, 0xcb)                   // PPS
		edgetest.SendMarked(ctx, camera, 0x88)
	})
	awaitBody(t, p.admin+"/api/v1/streams/in/webrtc", `"state":"live"`)
	connect("whep")
	proxytest.WaitFor(t, "video and audio", func() bool { return video.Load() > 10 && audio.Load() > 10 })
}

func TestStartupLog(t *testing.T) {
	t.Parallel()
	f := func(flags, dashboard string) {
		t.Helper()
		args := strings.Fields("-mode cache -rtsp= -http 127.0.0.1:0 -origin.optional " + flags)
		p := proxytest.Start(t, exec.Command("weir", args...))
		defer p.Kill()
		proxytest.WaitFor(t, "the edge starts", func() bool { return strings.Contains(p.Output(), `"started"`) })
		hasWarned := strings.Contains(p.Output(), "set -admin.token")
		if !strings.Contains(p.Output(), `"modes":"cache","dashboard":"`+dashboard) || hasWarned != (dashboard == "off") {
			t.Errorf("%s: %s", flags, p.Output())
		}
	}
	f("-admin 127.0.0.1:0", "http://127.0.0.1:")
	f("-admin :0 -admin.token 0123456789abcdef", "http://localhost:")
	f("-admin :0", "off")
}
