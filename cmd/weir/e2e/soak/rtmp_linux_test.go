//go:build e2e

package soak

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"
	"github.com/bluenviron/gortmplib/pkg/bytecounter"
	"github.com/bluenviron/gortmplib/pkg/handshake"
	"github.com/bluenviron/gortmplib/pkg/rawmessage"
)

// A tag is an FLV tag or an RTMP message.
type tag struct {
	kind byte
	dts  time.Duration
	body []byte
}

const (
	chunkSizeTag = 1
	audioTag     = 8
	videoTag     = 9
	dataTag      = 18
	commandTag   = 20
)

func amf(values ...any) []byte {
	b, _ := amf0.Data(values).Marshal() // fails only for other types
	return b
}

// An rtmpConn is either side of a connection. Unlike a harness.RTMPClient, it may fail without failing the test.
type rtmpConn struct {
	net.Conn
	in     *rawmessage.Reader
	out    *rawmessage.Writer // to chunks
	chunks bytes.Buffer
}

func newRTMPConn(conn net.Conn) *rtmpConn {
	c := &rtmpConn{Conn: conn}
	in, out := bytecounter.NewReader(conn), bytecounter.NewWriter(&c.chunks)
	c.in, c.out = rawmessage.NewReader(in, in, nil), rawmessage.NewWriter(out, out, false)
	return c
}

func (c *rtmpConn) appendChunks(b []byte, t tag) []byte {
	c.chunks.Reset()
	c.out.Write(&rawmessage.Message{ //nolint:errcheck // to a buffer
		ChunkStreamID: t.kind, MessageStreamID: 1 << 24, Type: t.kind, Timestamp: t.dts, Body: t.body,
	})
	return append(b, c.chunks.Bytes()...)
}

func (c *rtmpConn) command(values ...any) {
	c.Write(c.appendChunks(nil, tag{commandTag, 0, amf(values...)})) //nolint:errcheck // the next read fails too
}

func (c *rtmpConn) readTag() (tag, error) {
	m, err := c.in.Read()
	if err != nil {
		return tag{}, err
	}
	if m.Type == chunkSizeTag {
		err = c.in.SetChunkSize(be.Uint32(m.Body))
	}
	return tag{m.Type, m.Timestamp, m.Body}, err
}

func (c *rtmpConn) readCommand() (amf0.Data, error) {
	for {
		t, err := c.readTag()
		if err != nil {
			return nil, err
		}
		if t.kind == commandTag {
			return amf0.Unmarshal(t.body)
		}
	}
}

// open starts to "play" or "publish" a path with a query.
func (c *rtmpConn) open(command, target string) error {
	if _, _, err := handshake.DoClient(c, false, false); err != nil {
		return err
	}
	app, key, _ := strings.Cut(target[1:], "/")
	c.command("connect", 1.0, amf0.Object{{Key: "app", Value: app}})
	c.command("createStream", 2.0, nil)
	c.command(command, 0.0, nil, key)
	for {
		values, err := c.readCommand()
		switch text := fmt.Sprint(values); {
		case err != nil, strings.Contains(text, ".Start"):
			return err
		case strings.Contains(text, "error"):
			return errors.New(text)
		}
	}
}

// accept lets a client publish or play, and returns its stream key.
func (c *rtmpConn) accept() (key string, err error) {
	if _, _, err := handshake.DoServer(c, false); err != nil {
		return "", err
	}
	status := func(code string) amf0.Object {
		return amf0.Object{{Key: "level", Value: "status"}, {Key: "code", Value: code}}
	}
	for {
		values, err := c.readCommand()
		if err != nil {
			return "", err
		}
		switch values[0] {
		case "connect":
			c.command("_result", values[1], amf0.Object{}, status("NetConnection.Connect.Success"))
		case "createStream":
			c.command("_result", values[1], nil, 1.0)
		case "play":
			return fmt.Sprint(values[3]), nil
		case "publish":
			c.command("onStatus", 0.0, nil, status("NetStream.Publish.Start"))
			return fmt.Sprint(values[3]), nil
		}
	}
}
