package wire

import (
	"fmt"
	"strings"
	"unicode"

	"carillon/cluster/pki"
	"carillon/job"
)

// These are the NATS subjects. A subject that addresses a node includes the job and the node's id, for two reasons.
// A new process that listens on a dead node's port does not receive that node's messages. And a coordinator can
// relay the messages of several nodes through its one server.
//
// If a subject names its sender, that name comes last. With certificates, the server lets a client publish on such a
// subject only in its own name, so the receiver can trust the name.
//
//	carillon.<job>.<node>.greet.<from>                  version handshake
//	carillon.<job>.<node>.frame.<channel>.<from>        frames of a peer
//	carillon.<job>.<node>.ask.<verb>.<from>             requests between nodes
//	carillon.control.beat.<node>                        heartbeats of nodes, to a coordinator
//	carillon.control.machine.<machine>                  heartbeats of machines
//	carillon.control.ask.<verb>                         queries of users, to a coordinator
//	carillon.control.order.<verb>.<certificate>.<user>  users' requests that change something
//	carillon.control.voter.<verb>                       requests of other coordinators
//	carillon.control.renew.<machine>                    a machine's request for its next certificate
//	carillon.control.join                               a machine's request with a join token
//	carillon.control.roster.<job>                       rosters, from a coordinator
const controlPrefix = "carillon.control."

func nodeSubject(j job.ID, n job.NodeID, rest string) string {
	return "carillon." + escapeDots(string(j)) + "." + string(n) + "." + rest
}

func handshakeSubject(j job.ID, n, from job.NodeID) string {
	return nodeSubject(j, n, "greet."+string(from))
}

func frameSubject(j job.ID, n job.NodeID, channel string, from job.NodeID) string {
	return nodeSubject(j, n, "frame."+channel+"."+string(from))
}

func requestSubject(j job.ID, n job.NodeID, verb string, from job.NodeID) string {
	return nodeSubject(j, n, "ask."+verb+"."+string(from))
}

func heartbeatSubject(n job.NodeID) string { return controlPrefix + "beat." + string(n) }

func machineSubject(m job.NodeID) string { return controlPrefix + "machine." + string(m) }

func renewSubject(machine string) string { return controlPrefix + "renew." + machine }

const joinSubject = controlPrefix + "join"

func rosterSubject(j job.ID) string { return controlPrefix + "roster." + escapeDots(string(j)) }

// escapeDots turns a user's name, or a job id that includes its owner, into a single subject token. Neither
// can contain a tilde, so different names stay different.
func escapeDots(name string) string { return strings.ReplaceAll(name, ".", "~") }

func unescapeDots(token string) string { return strings.ReplaceAll(token, "~", ".") }

// checkSubjectToken returns an error if s cannot be one token of a subject.
func checkSubjectToken(what, s string) error {
	bad := func(r rune) bool {
		return strings.ContainsRune(".*>", r) || unicode.IsSpace(r) || unicode.IsControl(r)
	}
	if s == "" || strings.ContainsFunc(s, bad) {
		return fmt.Errorf("%s %q: expected a word without spaces, control characters or any of . * >", what, s)
	}
	return nil
}

// Sender identifies who has sent an order, which is a user's request that changes something. The sender is part
// of the subject, so the server's permissions authenticate it.
type Sender struct {
	Certificate pki.Name
	User        string // the certificate holder's name, or the user on whose behalf a pki.Server acts
}

// orderSubject returns the subject of a state-changing request.
//
// The position of the verb matters for security. A coordinator that relays messages lets nodes publish on patterns
// such as carillon.*.*.ask.*.<node>, whose first two wildcards also match "control.order". Only the fourth token
// keeps a node from sending an order that way, so it must be the verb, and not a name that a client can choose.
func orderSubject(verb, certificate, user string) string {
	return controlPrefix + "order." + verb + "." + escapeDots(certificate) + "." + escapeDots(user)
}

// orderSender returns the sender that the subject of an order names.
func orderSender(subject string) (Sender, error) {
	tokens := strings.Split(subject, ".")
	certificate, err := pki.ParseName(unescapeDots(tokens[4]))
	if err != nil {
		return Sender{}, err
	}

	user := unescapeDots(tokens[5])
	if err := pki.CheckUserName(user); err != nil {
		return Sender{}, err
	}
	return Sender{Certificate: certificate, User: user}, nil
}

// allowedOrders returns the pattern of the subjects on which a client may send orders.
func allowedOrders(client pki.Name) string {
	if client.Role == pki.Server {
		return orderSubject("*", client.String(), "*")
	}
	return orderSubject("*", client.String(), client.Name)
}

// senderMachine returns the machine of the node whose id ends a subject. With certificates, the server has
// checked that this id is the sender's.
func senderMachine(subject string) string {
	return MachineOf(senderOf(subject).Name())
}

// senderOf returns the last token of a subject.
func senderOf(subject string) job.NodeID {
	return job.NodeID(subject[strings.LastIndexByte(subject, '.')+1:])
}
