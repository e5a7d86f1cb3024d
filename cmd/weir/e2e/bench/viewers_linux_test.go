//go:build e2e

package bench

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"weir/proxy/format/wire"
)

// readInterval is how often BenchmarkRelayTCP's viewers poll their sockets. They do not block in read, because on one
// machine the relay would be charged for waking them, which it is not across a network.
const readInterval = 10 * time.Millisecond

// loadBuffer holds one readInterval of data, including a keyframe.
const loadBuffer = 256 << 10

// receiveStats sums what all viewers have received.
type receiveStats struct {
	Packets, Bytes, Lost int
	Delay                time.Duration // sum over all packets of the time from the source's write to the read
}

// A pollingViewer is a minimal RTSP/TCP client that parses only interleaved headers and sequence numbers.
type pollingViewer struct {
	conn *net.TCPConn
	buf  []byte
	have int // bytes in buf
	seq  [2]int32
	got  *receiveStats
}

// openLoad connects and sends DESCRIBE, SETUP and PLAY.
func openLoad(url string, got *receiveStats) (*pollingViewer, error) {
	host, _, _ := strings.Cut(strings.TrimPrefix(url, "rtsp://"), "/")
	c, err := net.DialTimeout("tcp", host, 5*time.Second)
	if err != nil {
		return nil, err
	}
	v := &pollingViewer{conn: c.(*net.TCPConn), buf: make([]byte, loadBuffer), seq: [2]int32{-1, -1}, got: got}
	return v, v.open(url)
}

func (v *pollingViewer) open(url string) error {
	br := bufio.NewReader(v.conn)
	r := wire.NewReader(br)
	session := ""
	f := func(method, url, transport string) error {
		req := wire.Request{Method: method, URL: url, Header: wire.Header{{Name: "CSeq", Value: "1"}}}
		if session != "" {
			req.Header.Add("Session", session)
		}
		if transport != "" {
			req.Header.Add("Transport", transport)
		}
		if _, err := v.conn.Write(req.Append(nil)); err != nil {
			return err
		}
		msg, err := r.Next()
		if err != nil {
			return err
		}
		res, ok := msg.(*wire.Response)
		if !ok || res.Code != 200 {
			return fmt.Errorf("%s: %+v", method, msg)
		}
		session, _, _ = strings.Cut(res.Header.Get("Session"), ";")
		return nil
	}
	if err := errors.Join(
		v.conn.SetReadBuffer(loadBuffer), // otherwise the TCP window closes between two reads
		f("DESCRIBE", url, ""),
		f("SETUP", url+"/trackID=0", "RTP/AVP/TCP;unicast;interleaved=0-1"),
		f("SETUP", url+"/trackID=1", "RTP/AVP/TCP;unicast;interleaved=2-3"),
		f("PLAY", url, ""),
	); err != nil {
		return err
	}
	early, _ := br.Peek(br.Buffered())
	v.have = copy(v.buf, early)
	return nil
}

// read consumes the available data without blocking.
func (v *pollingViewer) read() error {
	raw, err := v.conn.SyscallConn()
	if err != nil {
		return err
	}
	var n int
	readErr := raw.Read(func(fd uintptr) bool {
		n, err = syscall.Read(int(fd), v.buf[v.have:])
		return true
	})
	switch {
	case errors.Is(err, syscall.EAGAIN):
		return nil
	case err != nil || readErr != nil:
		return errors.Join(err, readErr)
	case n == 0:
		return io.EOF
	}
	v.have += n
	return v.scan()
}

// scan counts the complete interleaved frames in the buffer.
func (v *pollingViewer) scan() error {
	b := v.buf[:v.have]
	now := time.Now().UnixNano()
	for len(b) >= 4 {
		if b[0] != '$' {
			return fmt.Errorf("no frame: %.40q", b)
		}
		size := 4 + int(binary.BigEndian.Uint16(b[2:]))
		if len(b) < size {
			break
		}
		if channel := b[1]; channel == 0 || channel == 2 {
			v.count(channel/2, b[:size], now)
		}
		b = b[size:]
	}
	v.have = copy(v.buf, b)
	return nil
}

func (v *pollingViewer) count(track byte, frame []byte, now int64) {
	seq := binary.BigEndian.Uint16(frame[6:])
	if last := v.seq[track]; last >= 0 {
		v.got.Lost += int(seq - uint16(last) - 1)
	}
	v.seq[track] = int32(seq)
	v.got.Packets++
	v.got.Bytes += len(frame)
	v.got.Delay += time.Duration(now - int64(binary.BigEndian.Uint64(frame[sendTimeOffset:])))
}

// loadMain runs many viewers of url, in which NNN stands for the viewer's number. It prints "playing" once all have
// started, then prints receiveStats for each line on stdin, and returns when stdin is closed.
func loadMain(url string, viewers int, stdin io.Reader, stdout io.Writer) error {
	var mu sync.Mutex // guards got and the viewers
	var got receiveStats
	var all []*pollingViewer
	for n := range viewers {
		v, err := openLoad(strings.ReplaceAll(url, "NNN", strconv.Itoa(n)), &got)
		if err != nil {
			return err
		}
		defer v.conn.Close()
		all = append(all, v)
	}
	go func() {
		for range time.Tick(readInterval) {
			mu.Lock()
			for _, v := range all {
				if err := v.read(); err != nil {
					fmt.Fprintln(os.Stderr, "viewer:", err)
					os.Exit(1)
				}
			}
			mu.Unlock()
		}
	}()
	fmt.Fprintln(stdout, "playing")
	for lines := bufio.NewScanner(stdin); lines.Scan(); {
		mu.Lock()
		err := json.NewEncoder(stdout).Encode(got)
		mu.Unlock()
		if err != nil {
			return err
		}
	}
	mu.Lock() // never unlocked, so that the reader does not touch closed connections
	return nil
}
