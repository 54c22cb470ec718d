// Package jwt issues and validates tickets that are JSON Web Tokens (RFC 7519). Tickets are signed with a private key,
// and all nodes validate them with the public key.
//
//	signer, err := jwt.NewIssuer(private, jwt.Issuer("https://ops.example"), jwt.Audience("orders"))
//	ticket, err := signer.Issue(net.ID(), time.Hour)
//	err = net.Discovery().AddTicket(ticket)
//
//	valid, err := jwt.NewValidator(jwt.Keys(public), jwt.Issuer("https://ops.example"), jwt.Audience("orders"))
//	group, err := groups.Join(net, key, newMachine, groups.RequireTicket(valid))
//
// All nodes of a network can read the tickets of the others, so each token is bound to one peer: either its subject
// (sub) is the id of the peer, or its confirmation (cnf, RFC 7800) names the key of the peer, see [Thumbprint].
// For workload identities, [BindByAudience] and [BindByClaim] add other ways. Validators reject tokens that are bound to no
// peer.
//
// # Algorithms
//
// Each key has one algorithm, and tokens that name another algorithm are rejected. The exception is an RSA key
// without alg in a [KeyFile].
//
//	ES256, ES384, ES512   ECDSA with P-256, P-384, P-521
//	ES256K                ECDSA with secp256k1 (RFC 8812)
//	EdDSA                 Ed25519 (RFC 8037), also under its newer name Ed25519
//	RS256, RS384, RS512   RSA (PKCS #1 v1.5) with at least 2048 bits
//	PS256, PS384, PS512   RSA-PSS with at least 2048 bits
//	HS256, HS384, HS512   HMAC: every node that can validate can also issue
//
// Use EdDSA or ES256 if you can choose.
package jwt

import "github.com/mosaik-go/mosaik/id"

// maxBytes is the greatest length of a token, and of any ticket on the entry of a node.
const maxBytes = 16 << 10

var class = id.Of("mosaik.tickets.jwt.v1")

// Class returns the class of all tickets that are JSON Web Tokens.
func Class() id.ID { return class }

// Thumbprint returns the JWK thumbprint (RFC 7638) of the Ed25519 key that is the peer's id. An identity provider binds
// a token to the peer by the claim "cnf": {"jkt": thumbprint}; the subject can then be any name.
func Thumbprint(peer id.PeerID) string {
	return (&jwk{Type: "OKP", Curve: "Ed25519", X: peer[:]}).thumbprint()
}
