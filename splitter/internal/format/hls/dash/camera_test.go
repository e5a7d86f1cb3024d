package dash

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/muxtest"
)

const (
	sets1080p   = "Z0LAKNkAeAIn5YQAAAMABAAAAwDwPGDJIA==,aMuDyyA=" // 1920x1080
	setsCIF     = "Z2QADKw7ULBLQgAAAwACAAADAD0I,aO48gA=="         // 352x288
	description = "v=0\r\nm=video 0 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\na=fmtp:96 sprop-parameter-sets=" +
		sets1080p + "\r\n" +
		"m=audio 0 RTP/AVP 97\r\na=rtpmap:97 MPEG4-GENERIC/48000/2\r\na=fmtp:97 " +
		"sizelength=13;indexlength=3;indexdeltalength=3;config=1190\r\n"
)

// A camera is an framestest.PacketReader with audio, and 25 fps video that has a keyframe every second.
type camera struct {
	skew        float64 // relative error of its clock
	videoFrames int
	audioFrames int
	outage      time.Duration
	sets        [][]byte // parameter sets to send with the next keyframe
	packets     []packet
}

type packet struct {
	track int
	raw   []byte
}

// timestamp returns the camera's RTP timestamp after the given number of seconds.
func (c *camera) timestamp(seconds float64, rate int) uint32 {
	return uint32((seconds + c.outage.Seconds()) * (1 + c.skew) * float64(rate))
}

// next queues one video frame and the audio up to it.
func (c *camera) next() {
	at := float64(c.videoFrames) / 25
	kind, marker := byte(0x41), byte(0x80)
	if c.videoFrames%25 == 0 {
		kind = 0x65
		for _, set := range c.sets {
			c.send(0, 0, c.timestamp(at, 90000), set)
		}
		c.sets = nil
	}
	c.send(0, marker, c.timestamp(at, 90000), append([]byte{kind, 0x88}, make([]byte, 5000)...))
	for c.videoFrames++; float64(c.audioFrames)*1024/48000 < at; c.audioFrames++ {
		c.send(1, marker, c.timestamp(float64(c.audioFrames)*1024/48000, 48000),
			append([]byte{0, 16, 100 >> 5, 100 << 3 & 0xff}, make([]byte, 100)...))
	}
}

func (c *camera) send(track int, marker byte, ts uint32, payload []byte) {
	raw := binary.BigEndian.AppendUint16([]byte{0x80, marker | byte(96+track)}, uint16(len(c.packets)))
	raw = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(raw, ts), uint32(track))
	c.packets = append(c.packets, packet{track, append(raw, payload...)})
}

// Packet implements framestest.PacketReader.
func (c *camera) Packet() ([]byte, int) {
	if len(c.packets) == 0 {
		return nil, 0
	}
	p := c.packets[0]
	c.packets = c.packets[1:]
	return p.raw, p.track
}

// Align implements framestest.PacketReader.
func (c *camera) Align(ts uint32, from, to int) uint32 {
	rates := []uint64{90000, 48000}
	return uint32(uint64(ts) * rates[to] / rates[from])
}

// Date implements framestest.PacketReader. It is constant, because DASH must not depend on the camera's date.
func (c *camera) Date(uint32, int) time.Time { return time.Unix(0, 0) }

// A pipeline feeds a camera through an MP4 packager into an HLS muxer.
type pipeline struct {
	*camera
	packager *muxtest.MP4
	last     *mp4.Fragment
	muxer    *hls.Muxer
}

func newPipeline(t testing.TB, c *camera) *pipeline {
	t.Helper()
	s, err := sdp.Parse([]byte(description))
	proxytest.Must(t, err)
	made, err := muxtest.NewMP4(c, slices.Clone(s.Media))
	proxytest.Must(t, err)
	return &pipeline{c, made, made.Newest(), hls.New(hls.Options{Date: made.Date})}
}

// run sends the given number of video frames, one every 40 ms.
func (f *pipeline) run(pictures int) {
	for range pictures {
		time.Sleep(40 * time.Millisecond)
		f.step()
	}
}

// step sends one video frame at once.
func (f *pipeline) step() {
	f.next()
	f.packager.Work(1 << 20)
	for next := f.last.After(); next != nil; next = next.After() {
		f.last = next
		f.muxer.Add(next)
	}
}
