//go:build e2e

package splitter_test

import (
	"bufio"
	"io"
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
)

// A faultyEncoder sends H.264 and AAC without end, at about 19 KiB/s each. A test switches parts of that off.
type faultyEncoder struct{ noVideo, noAudio, noKeyframes atomic.Bool }

const faultyEncoderSDP = videoSDP +
	"a=fmtp:96 packetization-mode=1;sprop-parameter-sets=Z0LAKNkAeAIn5YQAAAMABAAAAwDwPGDJIA==,aMuDyyA=\r\n" +
	"m=audio 0 RTP/AVP 97\r\na=rtpmap:97 MPEG4-GENERIC/8000/1\r\na=control:1\r\n" +
	"a=fmtp:97 sizelength=13;indexlength=3;indexdeltalength=3;config=1588\r\n"

// play sends a video frame and four audio frames every 512 ms, and a keyframe every fourth time.
func (e *faultyEncoder) play(conn net.Conn) {
	var out []byte
	onChannel := func(channel byte) func([]byte) {
		return func(pkt []byte) { out = append(append(out, '$', channel, byte(len(pkt)>>8), byte(len(pkt))), pkt...) }
	}
	video, audio := frames.Packetizer{Type: 96, Most: 60000}, frames.Packetizer{Type: 97, Most: 60000}
	nal, sample := make([]byte, 10000), make([]byte, 2500)
	for n := 0; ; n++ {
		copy(nal, "\x41\x9a")
		if n%4 == 0 && !e.noKeyframes.Load() {
			copy(nal, "\x65\x88")
		}
		if !e.noVideo.Load() {
			video.WriteNAL(rtp.H264, nal, uint32(n*46080), true, onChannel(0))
		}
		for i := 0; i < 4 && !e.noAudio.Load(); i++ {
			audio.WriteAudio(media.AAC, sample, uint32((4*n+i)*1024), onChannel(2))
		}
		if _, err := conn.Write(out); err != nil {
			return
		}
		out = out[:0]
		<-time.After(512 * time.Millisecond)
	}
}

func heapMiB() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc >> 20)
}

// stallAll starts each output with a viewer that reads nothing.
func (e pipeEdge) stallAll(t *testing.T, path string) {
	stalled, url := e.dialRTSP(t, path), "rtsp://edge"+path
	t.Cleanup(func() { stalled.Close() })
	responses, session := wire.NewReader(bufio.NewReader(stalled)), "User-Agent: stalled"
	for _, r := range [][]string{{"SETUP", url + "/trackID=0"}, {"PLAY", url}} {
		io.WriteString(stalled, formatRequest(r[0], r[1], "CSeq: 1", "Transport: RTP/AVP/TCP;interleaved=0-1", session))
		m, err := responses.Next()
		proxytest.Must(t, err)
		session = sessionHeader(m.(*wire.Response))
	}
	for _, suffix := range []string{"/live.mp4", ".ts", ".flv", ".aac"} {
		e.get(t, path+suffix)
	}
	e.get(t, path+"/index.m3u8")
	e.get(t, path+"/snapshot.mp4")
}

// The heap stays flat over hours of a stream, whatever stops: a track, the keyframes, or a viewer of any output.
func TestHeapIsFlat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var encoder faultyEncoder
		o := edgeOptions()
		o.Linger, o.WriteTimeout, o.Timeout = 24*time.Hour, 24*time.Hour, 24*time.Hour
		camera := &pipeCamera{}
		camera.serve(t, &scriptedOrigin{sdp: faultyEncoderSDP, play: encoder.play})
		e := startPipeEdge(t, o, camera)
		before := heapMiB()
		e.stallAll(t, "/tv")
		for _, fault := range []struct {
			name  string
			isSet *atomic.Bool
		}{
			{"keyframes stop", &encoder.noKeyframes},
			{"audio stops", &encoder.noAudio},
			{"video stops", &encoder.noVideo},
		} {
			fault.isSet.Store(true)
			<-time.After(40 * time.Minute) // 45 MiB in the ring, and in each output that has the track
			if grown := heapMiB() - before; grown > 24 {
				t.Errorf("%s: the heap has grown by %d MiB", fault.name, grown)
			}
			fault.isSet.Store(false)
			<-time.After(10 * time.Second)
		}
		if f := e.feedStatus("/tv"); f == nil || f.Watching < 5 {
			t.Errorf("viewers have left: %+v", f)
		}
	})
}
