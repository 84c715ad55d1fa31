# MinIO or SeaweedFS passes the tests of every store, decides between two leaders, and holds a job that loses a node and its leader.
source test/infrastructure/common.sh

export AWS_ACCESS_KEY_ID=carillon AWS_SECRET_ACCESS_KEY=a-secret-of-the-tests # as in objstore/s3/s3test
export CARILLON_TEST_S3=http://127.0.0.1:9000
store="s3://bucket/team?endpoint=$CARILLON_TEST_S3"

put() {
	curl --silent --show-error --fail --max-time 30 --aws-sigv4 aws:amz:us-east-1:s3 --user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" \
		--header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' --header 'Content-Type: text/plain' --request PUT --data "$2" "$CARILLON_TEST_S3/$1"
}

accepts_writes() {
	put bucket '' || true # an earlier attempt may have created it
	put bucket/ready yes
}

mkdir /run/data # in memory, so that neither a slow nor a nearly full disk matters
if [ "$PART" = minio ]; then
	MINIO_ROOT_USER=$AWS_ACCESS_KEY_ID MINIO_ROOT_PASSWORD=$AWS_SECRET_ACCESS_KEY MINIO_UPDATE=off MINIO_BROWSER=off \
		minio server /run/data --address 127.0.0.1:9000 --certs-dir certs >server.log 2>&1 &
else
	cp "$(command -v weed)" /run # it puts sockets into /tmp, so it gets its own
	unshare --mount sh -c 'mount -t tmpfs none /tmp && exec "$@"' sh \
		/run/weed server -dir=/run/data -ip=127.0.0.1 -s3 -s3.port=9000 -master.volumeSizeLimitMB=64 -volume.max=50 >server.log 2>&1 &
fi
await accepts_writes

# The tests run side by side, because SeaweedFS makes concurrent writers of one key sleep for seconds. SHORT=1 leaves out
# the races that train's own test of the store repeats.
s3.test -test.v -test.run='^TestS3$/^http$' ${SHORT:+'-test.skip=TestS3/http/(Probe|ConcurrentCreate|ConcurrentSwaps)'} >storetest.log &
storetest=$!
checkpoint.test -test.v -test.run='(TwoLeaders|APausedLeader|HeadIsRemoved)/bucket' ${SHORT:+-rounds=10} >leaders.log &
leaders=$!

write_recipe 12 2
carillon train tiny.yaml --store "$store" --out result --nodes 2 --drill kill=n2@4,kill=coordinator@7 >train.log 2>&1
carillon checkpoints check --store "$store" --job tiny >checkpoints.log 2>&1
check_hash result

(cd "$REPO/test/upgrade" && upgrade.test -test.v -test.run=InABucket -program /run/bin/carillon) >upgrade.log
grep -q 'PASS: TestAStoppedRunContinuesInABucket/' upgrade.log
ok "the stopped runs of earlier commits continue"

wait $storetest
grep -q 'PASS: TestS3/http/' storetest.log
ok "the server meets the requirements"

wait $leaders
[ "$(grep -c 'PASS: .*/bucket' leaders.log)" = 3 ]
ok "of two competing leaders, one wins"
