module trivet/etcdsuites/given

go 1.26.0
