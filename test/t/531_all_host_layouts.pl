# Test init, join, a failover and uninstall in the layouts that 530_host_layouts.pl omits, and the move from a primary
# that stays outside the cluster.

use QuorumSites;
use QuorumTest;
use QuorumLayouts;

QuorumLayouts::test_layout($_)
  for 'environment', 'debian over initdb', 'data directory', 'directory', 'options', 'outside primary';

done_testing();
