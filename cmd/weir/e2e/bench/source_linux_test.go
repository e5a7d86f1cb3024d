//go:build e2e

package bench

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/proxy/format/wire"
)

// The benchmark source sends 4 Mbit/s of video and some audio. A GOP lasts 2 s, and its keyframe is five times the size
// of the other frames.
const (
	sourceRate      = 4_000_000 / 8 // bytes per second
	sourceGOP       = 50            // frames, at 25 fps
	sourceFrameSize = 2 * sourceRate / (sourceGOP - 1 + 5)
	sourcePacket    = 1400 // maximum bytes per video packet
	sourceAudioSize = 170  // bytes per audio packet of 1024 samples at 48 kHz
	sourcePeriod    = 2 * time.Second
)

// Offsets in the source's interleaved frames. The RTP packet follows the 4-byte interleaved header, and the send time
// follows the RTP and FU-A headers.
const (
	rtpOffset      = 4
	sendTimeOffset = rtpOffset + 12 + 2
)

// sourceParameterSets are an SPS and a PPS for 1920x1080 without B-frames.
const sourceParameterSets = "Z0LAKNkAeAIn5YQAAAMABAAAAwDwPGDJIA==,aMuDyyA="

const sourceSDP = "v=0\r\no=- 1 1 IN IP4 127.0.0.1\r\ns=source\r\nt=0 0\r\n" +
	"m=video 0 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\na=fmtp:96 packetization-mode=1; sprop-parameter-sets=" +
	sourceParameterSets + "\r\na=control:trackID=0\r\n" +
	"m=audio 0 RTP/AVP 97\r\na=rtpmap:97 MPEG4-GENERIC/48000/2\r\n" +
	"a=fmtp:97 mode=AAC-hbr;config=1190;sizelength=13;indexlength=3;indexdeltalength=3\r\na=control:trackID=1\r\n"

// An rtspSource sends the same synthetic media to every session, each at its own phase so that their frames do not
// coincide. One goroutine sends everything, because the source shares the machine with the measured process.
type rtspSource struct {
	media []accessUnit // one period, in time order

	mu       sync.Mutex
	sessions map[*sourceSession]struct{}
	opened   int
}

// An accessUnit is a packetized video or audio frame.
type accessUnit struct {
	at        time.Duration // offset in the period
	track     int
	timestamp uint32   // RTP offset in the period
	frames    [][]byte // interleaved RTP packets
}

// A sourceSession is a playing session of an rtspSource.
type sourceSession struct {
	conn      net.Conn
	begin     time.Time // start of the current period
	next      int       // index of the next access unit
	seq       [2]uint16
	timestamp [2]uint32 // at begin, by track
}

func newSource() *rtspSource {
	s := &rtspSource{sessions: map[*sourceSession]struct{}{}}
	audioFrames := int(sourcePeriod * 48000 / 1024 / time.Second)
	var audio int
	for n := range sourceGOP {
		at := time.Duration(n) * sourcePeriod / sourceGOP
		for ; audio < audioFrames && time.Duration(audio)*sourcePeriod/time.Duration(audioFrames) <= at; audio++ {
			s.media = append(s.media, accessUnit{time.Duration(audio) * sourcePeriod / time.Duration(audioFrames), 1,
				uint32(audio) * 1024,
				[][]byte{interleavedPacket(1, 97, true, make([]byte, sourceAudioSize))}})
		}
		s.media = append(s.media, accessUnit{at, 0, uint32(n) * 3600, packetizeFrame(n == 0)})
	}
	return s
}

// envInt returns the number in the named environment variable, or def if there is none.
func envInt(name string, def int) int {
	n, _ := strconv.Atoi(os.Getenv(name))
	return cmp.Or(n, def)
}

// packetizeFrame returns the packets of one H.264 frame as FU-A (RFC 6184 §5.8).
func packetizeFrame(key bool) (frames [][]byte) {
	size, kind := sourceFrameSize*envInt("SOURCE_MBITS", 4)/4, byte(1)
	if key {
		size, kind = 5*size, 5
	}
	const head = 12 + 2
	for first := true; size > 0; first = false {
		n := min(size, sourcePacket-head)
		size -= n
		payload := make([]byte, 2+n)
		payload[0], payload[1] = 0x60|28, kind
		if first {
			payload[1] |= 0x80
		}
		if size == 0 {
			payload[1] |= 0x40
		}
		frames = append(frames, interleavedPacket(0, 96, size == 0, payload))
	}
	return frames
}

// interleavedPacket returns an RTP packet in an interleaved frame. The sequence number and timestamp are set when it is
// sent.
func interleavedPacket(track int, payloadType byte, marker bool, payload []byte) []byte {
	b := make([]byte, rtpOffset+12, rtpOffset+12+len(payload))
	b[0], b[1] = '$', byte(2*track)
	binary.BigEndian.PutUint16(b[2:], uint16(12+len(payload)))
	b[4], b[5] = 0x80, payloadType
	if marker {
		b[5] |= 0x80
	}
	b[15] = byte(track) // SSRC
	return append(b, payload...)
}

// send paces all sessions until stop is closed.
func (s *rtspSource) send(stop <-chan struct{}) {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return
		case now := <-tick.C:
			s.mu.Lock()
			for session := range s.sessions {
				s.sendDue(session, now)
			}
			s.mu.Unlock()
		}
	}
}

// sendDue sends the access units that are due to one session.
func (s *rtspSource) sendDue(session *sourceSession, now time.Time) {
	for {
		u := &s.media[session.next]
		if session.begin.Add(u.at).After(now) {
			return
		}
		if err := session.write(u); err != nil {
			delete(s.sessions, session)
			return
		}
		if session.next++; session.next == len(s.media) {
			session.next = 0
			session.begin = session.begin.Add(sourcePeriod)
			session.timestamp[0] += sourceGOP * 3600
			session.timestamp[1] += uint32(sourcePeriod / time.Second * 48000)
		}
	}
}

// write sends each packet with its own system call, like gortsplib, live555 and GStreamer. Batching would make a
// relay's work unrealistically easy.
func (session *sourceSession) write(u *accessUnit) error {
	now := uint64(time.Now().UnixNano())
	for _, frame := range u.frames {
		binary.BigEndian.PutUint16(frame[6:], session.seq[u.track])
		binary.BigEndian.PutUint32(frame[8:], session.timestamp[u.track]+u.timestamp)
		binary.BigEndian.PutUint64(frame[sendTimeOffset:], now)
		session.seq[u.track]++
		if _, err := session.conn.Write(frame); err != nil {
			return err
		}
	}
	return nil
}

// play starts sending to c.
func (s *rtspSource) play(c net.Conn) *sourceSession {
	s.mu.Lock()
	defer s.mu.Unlock()
	// 37 and 2000 are coprime, so the phases spread over the whole period.
	phase := time.Duration(s.opened) * 37 * time.Millisecond % sourcePeriod
	s.opened++
	session := &sourceSession{conn: c, begin: time.Now().Add(phase - sourcePeriod)}
	for session.begin.Add(s.media[session.next].at).Before(time.Now()) && session.next < len(s.media)-1 {
		session.next++
	}
	s.sessions[session] = struct{}{}
	return session
}

func (s *rtspSource) stop(session *sourceSession) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sessions, session)
}

// serve accepts connections until the listener is closed.
func (s *rtspSource) serve(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		go s.serveConn(c)
	}
}

// serveConn handles the requests of a connection, which has at most one session.
func (s *rtspSource) serveConn(c net.Conn) {
	defer c.Close()
	r := wire.NewReader(bufio.NewReader(c))
	var session *sourceSession
	for {
		msg, err := r.Next()
		if err != nil {
			if session != nil {
				s.stop(session)
			}
			return
		}
		req, ok := msg.(*wire.Request)
		if !ok {
			continue // RTCP
		}
		if req.Method == "TEARDOWN" && session != nil {
			s.stop(session)
		}
		if _, err := c.Write(sourceResponse(req, c.RemoteAddr()).Append(nil)); err != nil {
			continue // Next fails too
		}
		if req.Method == "PLAY" && session == nil {
			session = s.play(c)
		}
	}
}

// sourceResponse returns a 200 response to req. The session ID is the client's port.
func sourceResponse(req *wire.Request, viewer net.Addr) *wire.Response {
	res := &wire.Response{Code: 200, Phrase: "OK"}
	res.Header.Add("CSeq", req.Header.Get("CSeq"))
	switch req.Method {
	case "OPTIONS":
		res.Header.Add("Public", "OPTIONS, DESCRIBE, SETUP, PLAY, TEARDOWN, GET_PARAMETER")
	case "DESCRIBE":
		res.Header.Add("Content-Type", "application/sdp")
		res.Header.Add("Content-Base", req.URL+"/")
		res.Body = []byte(sourceSDP)
	case "SETUP":
		channels := "0-1"
		if strings.HasSuffix(req.URL, "trackID=1") {
			channels = "2-3"
		}
		res.Header.Add("Transport", "RTP/AVP/TCP;unicast;interleaved="+channels)
		fallthrough
	default:
		res.Header.Add("Session", strconv.Itoa(viewer.(*net.TCPAddr).Port)+";timeout=60")
	}
	return res
}

// sourceMain runs an rtspSource. It prints its address, and returns when stdin is closed.
func sourceMain(stdin io.Reader, stdout io.Writer) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	s := newSource()
	go s.serve(l)
	stop := make(chan struct{})
	go s.send(stop)
	defer close(stop)
	defer l.Close()
	fmt.Fprintln(stdout, l.Addr())
	_, err = io.Copy(io.Discard, stdin)
	return err
}
