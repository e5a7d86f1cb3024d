package proxy

import "context"

// Served is what a viewer is being served: over RTSP a connection with its sessions, over HTTP one
// answer. The gate finds it in the context of Admit, and ends it when the viewer may not stay.
type Stopper interface {
	// End breaks it off, and does not wait until it has ended. Any goroutine may call it, at any
	// time and again.
	End()
}

type servedKey struct{}

// WithServed returns a context that carries s.
func WithStopper(ctx context.Context, s Stopper) context.Context {
	return context.WithValue(ctx, servedKey{}, s)
}

// ServedFrom returns what ctx carries; nil if that is over before anybody could end it.
func StopperFrom(ctx context.Context) Stopper {
	s, _ := ctx.Value(servedKey{}).(Stopper)
	return s
}
