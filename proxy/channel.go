package proxy

import "context"

// TrySend sends v to c unless that would block.
func TrySend[T any](c chan<- T, v T) {
	select {
	case c <- v:
	default:
	}
}

// Notify wakes the receiver of a channel with capacity 1. It does nothing if a notification is already pending.
func Notify(c chan<- struct{}) { TrySend(c, struct{}{}) }

// IsClosed reports whether c, to which nothing is ever sent, has been closed.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Wait receives from c, and reports false if ctx is done first.
func Wait(ctx context.Context, c <-chan struct{}) (hasReceived bool) {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}
