package admission

import "weir/admission/credentials"

// A Claim is what a signed URL is good for.
type Claim = credentials.Claim

// Sign makes the token that stands in a signed URL: see credentials.Sign.
func Sign(keys []byte, kid string, c Claim) (token string, err error) {
	return credentials.Sign(keys, kid, c)
}
