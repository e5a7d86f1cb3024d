package s3

import "net/http"

// Check takes the response to a signed request, and returns a *Rejection if it is one. It closes and removes the body
// of any error.
//
// Deprecated: Use [Bucket.Do].
func (b *Bucket) Check(res *http.Response) error {
	if res.StatusCode < http.StatusMultipleChoices || res.StatusCode == http.StatusNotModified {
		b.rejection.Store(nil)
		return nil
	}
	if r := b.rejectionOf(res.StatusCode, takeErrorCode(res)); r != nil {
		return r
	}
	return nil
}
