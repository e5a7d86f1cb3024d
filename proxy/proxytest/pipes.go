package proxytest

import (
	"context"
	"errors"
	"net"
	"sync"
)

// A PipeListener is an in-memory listener for [testing/synctest] bubbles, whose clock stands still while a goroutine
// waits on a socket. Accepted connections come from 192.0.2.7:50000.
type PipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// NewPipeListener returns a PipeListener. Call it inside the bubble that uses it.
func NewPipeListener() *PipeListener {
	return &PipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
}

// Dial blocks until Accept takes the connection, and returns the client's end.
func (p *PipeListener) Dial() (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case p.conns <- pipeEnd{far}:
		return near, nil
	case <-p.closed:
		return nil, errors.New("connection refused")
	}
}

// DialContext is Dial with the signature that [http.Transport] needs. It ignores the address.
func (p *PipeListener) DialContext(context.Context, string, string) (net.Conn, error) {
	return p.Dial()
}

// Accept implements net.Listener.
func (p *PipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. It may be called more than once.
func (p *PipeListener) Close() error { p.once.Do(func() { close(p.closed) }); return nil }

// Addr implements net.Listener.
func (p *PipeListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }

type pipeEnd struct{ net.Conn }

func (pipeEnd) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 7), Port: 50000} }
