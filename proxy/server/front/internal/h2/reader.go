package h2

import (
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// maxDiscarded is how many bytes are read after a connection error. A client that sends more may miss the GOAWAY.
const maxDiscarded = 1 << 20

var (
	errProtocol    error = http2.ConnectionError(http2.ErrCodeProtocol)
	errFlowControl error = http2.ConnectionError(http2.ErrCodeFlowControl)
	errFlood       error = http2.ConnectionError(http2.ErrCodeEnhanceYourCalm)
	errPreface           = errors.New("invalid connection preface")
)

// A reader reads the frames of a connection, and applies them to it.
type reader struct {
	*conn
	framer      *http2.Framer
	isInHeader  bool
	headerReads int
	hasSettings bool // the client's first SETTINGS has arrived
	hasAck      bool // and its answer to those of the server
}

// serve reads until the connection ends. It runs without mu.
func (c *conn) serve() error {
	r := &reader{conn: c}
	err := r.readPreface()
	for err == nil {
		err = r.readFrame()
	}
	if errors.Is(err, http2.ErrFrameTooLarge) {
		err = http2.ConnectionError(http2.ErrCodeFrameSize)
	}
	if code, ok := errors.AsType[http2.ConnectionError](err); ok {
		c.fail(http2.ErrCode(code))
		_, _ = io.CopyN(io.Discard, c.Conn, maxDiscarded) // until either side closes
	}
	return err
}

// readPreface reads the client's preface up to its SETTINGS (§3.4).
func (r *reader) readPreface() error {
	if r.TLS != nil && !isAdequate(r.TLS) {
		return http2.ConnectionError(http2.ErrCodeInadequateSecurity)
	}
	r.setDeadline(time.Now().Add(min(r.HeaderTimeout, maxPrefaceTimeout)))
	preface := make([]byte, len(http2.ClientPreface))
	if _, err := io.ReadFull(r.Conn, preface); err != nil {
		return fmt.Errorf("read preface: %w", err)
	}
	if string(preface) != http2.ClientPreface {
		return errPreface
	}
	r.framer = http2.NewFramer(nil, r)
	r.framer.ReadMetaHeaders = hpack.NewDecoder(headerTableSize, nil)
	r.framer.MaxHeaderListSize = maxHeaderList
	r.framer.SetMaxReadFrameSize(maxFrameSize)
	r.setDeadline(time.Now().Add(min(r.HeaderTimeout, settingsTimeout)))
	defer r.setDeadline(time.Time{})
	return r.readFrame()
}

func (r *reader) setDeadline(t time.Time) {
	_ = r.Conn.SetReadDeadline(t) // the read reports it
}

// Read is for the Framer.
func (r *reader) Read(b []byte) (int, error) {
	if r.isInHeader {
		r.headerReads++
		if r.headerReads > maxHeaderReads {
			return 0, errFlood
		}
	}
	return r.Conn.Read(b)
}

// readFrame reads and applies one frame, or one header block. An error ends the connection.
func (r *reader) readFrame() error {
	header, err := r.framer.ReadFrameHeader()
	if err != nil {
		return err
	}
	if !r.hasSettings && (header.Type != http2.FrameSettings || header.Flags.Has(http2.FlagSettingsAck)) {
		return errProtocol
	}
	r.hasSettings = true
	frame, err := r.readPayload(header)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.phase == closed {
		return io.ErrClosedPipe
	}
	isUseful := false
	if err == nil {
		isUseful, err = r.apply(frame)
	}
	if streamErr, ok := err.(http2.StreamError); ok {
		isUseful, err = false, r.reject(header, streamErr)
	}
	if err != nil {
		return err
	}
	if len(r.control) > maxControlBytes || (!isUseful && !r.budget.spend()) {
		return errFlood
	}
	return nil
}

func (r *reader) readPayload(header http2.FrameHeader) (http2.Frame, error) {
	if header.Type != http2.FrameHeaders {
		return r.framer.ReadFrameForHeader(header)
	}
	r.isInHeader, r.headerReads = true, 0
	r.setDeadline(time.Now().Add(r.HeaderTimeout))
	frame, err := r.framer.ReadFrameForHeader(header)
	r.setDeadline(time.Time{})
	r.isInHeader = false
	if streamErr, ok := err.(http2.StreamError); ok && streamErr.Cause == nil {
		return nil, errProtocol // invalid padding: the block was not decoded, so the HPACK table is out of step
	}
	return frame, err
}

// reject answers a stream error with a reset (§5.4.2).
func (r *reader) reject(header http2.FrameHeader, e http2.StreamError) error {
	id := e.StreamID
	if s := r.streams[id]; s != nil {
		s.reset(e.Code, e)
		return nil
	}
	if header.Type == http2.FrameHeaders {
		if id%2 == 0 {
			return errProtocol
		}
		r.lastID = max(r.lastID, id)
		if !header.Flags.Has(http2.FlagHeadersEndStream) {
			r.cutUploads.add(id)
		}
	}
	if r.isIdle(id) { // it must not be reset (§6.4)
		return http2.ConnectionError(e.Code)
	}
	r.queueNumbers(http2.FrameRSTStream, id, uint32(e.Code))
	return nil
}

// isIdle reports whether the client has not yet opened a stream.
func (r *reader) isIdle(id uint32) bool { return id > r.lastID || id%2 == 0 }

// apply applies a frame, and reports whether that is exempt from the overheadBudget.
func (r *reader) apply(frame http2.Frame) (isUseful bool, err error) {
	switch f := frame.(type) {
	case *http2.MetaHeadersFrame:
		return r.applyHeaders(f)
	case *http2.DataFrame:
		return r.applyData(f)
	case *http2.WindowUpdateFrame:
		return r.budget.returnWindow(int64(f.Increment)), r.applyWindowUpdate(f)
	case *http2.RSTStreamFrame:
		return false, r.applyReset(f)
	case *http2.SettingsFrame:
		return false, r.applySettings(f)
	case *http2.PingFrame:
		r.applyPing(f)
	case *http2.PriorityFrame:
		if f.StreamDep == f.StreamID {
			return false, streamError(f.StreamID, http2.ErrCodeProtocol)
		}
	case *http2.GoAwayFrame:
		r.finish()
	case *http2.PushPromiseFrame:
		return false, errProtocol
	}
	return false, nil
}

func streamError(id uint32, code http2.ErrCode) error {
	return http2.StreamError{StreamID: id, Code: code}
}

func (r *reader) applyHeaders(f *http2.MetaHeadersFrame) (isUseful bool, err error) {
	id := f.StreamID
	switch s := r.streams[id]; {
	case s != nil && !s.isReceiving():
		return false, streamError(id, http2.ErrCodeStreamClosed)
	case s != nil:
		return true, s.body.receiveTrailer(f)
	case r.cutUploads.has(id):
		return false, nil
	case id%2 == 0 || id <= r.lastID:
		return false, errProtocol
	}
	return true, r.open(f)
}

func (r *reader) open(f *http2.MetaHeadersFrame) error {
	id := f.StreamID
	if r.phase >= finishing || len(r.streams) >= maxStreams {
		return streamError(id, http2.ErrCodeRefusedStream)
	}
	request, ok := parseRequest(f)
	if !ok {
		return streamError(id, http2.ErrCodeProtocol)
	}
	s := newStream(r.conn, id, request)
	if !f.StreamEnded() {
		s.body = newBody(s)
	}
	r.lastID, r.lastServedID = id, id
	r.streams[id] = s
	r.unstarted = append(r.unstarted, s)
	r.startHandlers()
	switch {
	case r.phase == awaitingRequest:
		r.announce()
	case r.phase == awaitingStreams && len(r.streams) > 1 && !request.isFromJava():
		r.awaitPause()
	}
	return nil
}

func (r *reader) applyData(f *http2.DataFrame) (isUseful bool, err error) {
	id, size := f.StreamID, int(f.Length)
	if r.isIdle(id) {
		return false, errProtocol
	}
	if !r.uploadWindow.take(size) {
		return false, errFlowControl
	}
	s := r.streams[id]
	if s != nil && s.isReceiving() {
		return len(f.Data()) > 0 || f.StreamEnded(), s.body.receive(f)
	}
	r.freeUpload(size)
	if s == nil && r.cutUploads.has(id) {
		return len(f.Data()) > 0, nil
	}
	return false, streamError(id, http2.ErrCodeStreamClosed)
}

func (r *reader) applyWindowUpdate(f *http2.WindowUpdateFrame) error {
	id, n := f.StreamID, int64(f.Increment)
	switch s := r.streams[id]; {
	case id == 0:
		r.sendWindow += n
		if r.sendWindow > maxWindow {
			return errFlowControl
		}
	case r.isIdle(id):
		return errProtocol
	case s != nil:
		s.windowOffset += n
		if s.window() > maxWindow {
			return streamError(id, http2.ErrCodeFlowControl)
		}
	}
	r.schedule()
	return nil
}

func (r *reader) applyReset(f *http2.RSTStreamFrame) error {
	if r.isIdle(f.StreamID) {
		return errProtocol
	}
	if s := r.streams[f.StreamID]; s != nil {
		s.close(errStreamClosed)
		r.schedule()
	}
	return nil
}

// applySettings needs only the initial window: responses use neither large frames nor HPACK's dynamic table.
func (r *reader) applySettings(f *http2.SettingsFrame) error {
	if f.NumSettings() > maxSettings || (f.IsAck() && r.hasAck) {
		return errProtocol
	}
	if f.IsAck() {
		r.hasAck = true
		return nil
	}
	for i := range f.NumSettings() {
		setting := f.Setting(i)
		if err := setting.Valid(); err != nil {
			return err
		}
		if setting.ID == http2.SettingInitialWindowSize {
			r.initialWindow = int64(setting.Val)
		}
	}
	for _, s := range r.streams {
		if s.window() > maxWindow {
			return errFlowControl
		}
	}
	r.queueFrame(http2.FrameSettings, http2.FlagSettingsAck, 0, nil)
	return nil
}

func (r *reader) applyPing(f *http2.PingFrame) {
	if !f.IsAck() {
		r.queueFrame(http2.FramePing, http2.FlagPingAck, 0, f.Data[:])
	} else if r.phase == announced && f.Data == drainPing {
		r.finish()
	}
}
