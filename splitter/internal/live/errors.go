package live

import (
	"errors"
	"fmt"
	"net/url"
	"sync/atomic"

	"weir/proxy"
)

var (
	// ErrStored is the error for a path that is a recording and not a live stream. The next mode serves it.
	ErrStored = errors.New("stored stream")
	// ErrOriginDraining ends a Source whose origin wants its sessions to move to another one.
	ErrOriginDraining = errors.New("the origin is draining")
	// ErrRetryOverTCP is the error of Negotiator.Setup if only a new connection can fall back to TCP.
	ErrRetryOverTCP = errors.New("the origin set up another transport than requested")
)

// A StoredError matches ErrStored. It carries the open connection to the origin, for the first viewer that is passed
// to the next mode.
type StoredError struct {
	described atomic.Pointer[proxy.DescribeResult]
}

// NewStoredError returns an error that carries d, which may be nil.
func NewStoredError(d *proxy.DescribeResult) *StoredError {
	e := &StoredError{}
	e.described.Store(d)
	return e
}

// Take returns the connection to its first caller, which must close it, and nil to all others.
func (e *StoredError) Take() *proxy.DescribeResult { return e.described.Swap(nil) }

func (*StoredError) Error() string { return ErrStored.Error() }

// Is reports whether target is ErrStored.
func (*StoredError) Is(target error) bool { return target == ErrStored }

// A SourceError classifies a protocol's error, so that failover needs no knowledge of the protocol.
type SourceError struct {
	Reason proxy.Reason // reported to viewers
	// IsRemote reports that the server refused or ended this stream in good order, so it may still serve others.
	IsRemote bool
	Location *url.URL // the target of a redirect, or nil
	Err      error
}

func (e *SourceError) Error() string { return e.Err.Error() }
func (e *SourceError) Unwrap() error { return e.Err }

// BadSourcef returns the error for a source that responds, but with something that cannot be played.
func BadSourcef(format string, args ...any) error {
	return &proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf(format, args...)}
}

// IsLoginRefused reports whether err says that the origin did not accept the edge's credentials.
func IsLoginRefused(err error) bool {
	return err != nil && proxy.Refused(err).Reason == proxy.OriginRefused
}
