# Test init, join, a failover and uninstall on Debian hosts that each have their own files.
# 531_all_host_layouts.pl has the other layouts.

use QuorumSites;
use QuorumTest;
use QuorumLayouts;

QuorumLayouts::test_layout('debian');

done_testing();
