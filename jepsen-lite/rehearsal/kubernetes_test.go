package rehearsal

// The procedures of docs/kubernetes.md, without Kubernetes. What they share with the manifests is that a pod has both
// --initial-cluster and --join, reuses its ID, unpacks its original certificates, and starts together with others.

// newPod returns a pod with an empty volume.
func (s *site) newPod(id, host string) *machine {
	m := s.install(id, host)
	m.first = list(s.members, ",", (*machine).namedPeer)
	if s.exists("certs/" + id) {
		s.copy("certs/"+id, m.certs())
	}
	return m
}

func (s *site) replacePod() {
	old := s.members[0]
	m := s.newPod(old.id, old.host)
	if s.secured {
		s.replace(old, m)
		return
	}
	s.lose(old)
	s.members = s.except(old)
	s.join(m) // it removes its predecessor
}

func (s *site) addPods(pods ...*machine) {
	for _, m := range pods {
		s.issueJoinToken(m)
	}
	s.join(pods...)
	s.retry(clusterList)
}

func (s *site) scalePods() {
	s.addPods(s.newPod(s.newID(), s.newHost()), s.newPod(s.newID(), s.newHost()))
	s.remove(s.members[4])
	s.remove(s.members[3])
}

func (s *site) recoverPods() {
	survivor := pick(s.rnd, s.members)
	lost := s.loseAllBut(survivor)
	pods := []*machine{s.newPod(lost[0].id, lost[0].host), s.newPod(lost[1].id, lost[1].host)}
	survivor.first, survivor.join = pods[0].first, survivor.url()
	s.recover(survivor)
	s.settle()
	s.addPods(pods...)
}
