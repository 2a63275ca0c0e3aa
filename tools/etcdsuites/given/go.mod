module trivet/etcdsuites/given

go 1.27.0
